/*
 * A model of the rules that let any member answer in one round trip: "Linearizable reads" and "Early commit" in
 * docs/architecture/raft.md. Tests/Models/round_trips checks every order of its steps with Spin.
 *
 * It follows one leader's term, one election for a later term, and one read. Member 0 leads, 1 and 2 vote, and 3 is a
 * learner that the leader may promote. The leader's log has four entries: one from an earlier term, the entry that
 * opens its term, and two more. In place of the first, member 2 may have a rival from a term in between (thesis,
 * figure 3.7).
 *
 * A message is a variable that keeps its value, and a step may use it at any later time, or never. That covers delay,
 * loss, duplication and reordering. A follower has only its durable state, which covers its crashes. There is no clock:
 * what a timer decides in the program may happen here at any time.
 *
 * Each macro that begins with BUG_ breaks one rule, and Spin must then find a violation.
 */

#define LEADER 0
#define LEARNER 3
#define NOBODY 4
#define OPENING 2  /* The first entry of the leader's term. */
#define LAST 4
#define LATER 5    /* Stands for any entry of a later term. */

#define max(a, b) ((a) > (b) -> (a) : (b))
#define min(a, b) ((a) < (b) -> (a) : (b))

byte last = OPENING;     /* The end of the leader's log, which it sends before it has synced it. */
byte durable[4];         /* The number of those entries that each member has synced during the term. */
bool hasRival;           /* Whether member 2 still has the rival entry. */
byte promotion = LATER;  /* The entry that promotes the learner. */
byte commit;             /* The leader's commit index. */
byte announced;
bool hasLeft[4];         /* Whether the member has a later term. A leader that crashed takes no further step. */

byte candidate = NOBODY;
byte votes;
byte kept = LATER;       /* The number of the entries that the next leader has. */

byte shown;              /* The last entry that any member may have applied, and shown to a client. */

mtype = { idle, requested, inRound };
mtype read = idle;
byte reader;
byte required;           /* `shown` when the read began. */
byte readIndex;          /* This and `reported` stop at `required`, because higher values only add states. */
bool hasReplied[4];      /* To the read's round. */
byte reported;           /* The highest durable index in the replies of members 1 and 2. */

#define leads (!hasLeft[LEADER])
/* A former leader answers no read, so the runs without a read cover all that follows its term. */
#define mayLeave (_pid != LEADER || read == idle)
#define isPromoted (promotion <= last)
#define holders(n) ((durable[0] >= n) + (durable[1] >= n) + (durable[2] >= n))
/* The majority of the three may commit the promotion itself; see "Membership changes". */
#define isOnQuorum(n) (n <= promotion && holders(n) >= 2 || isPromoted && holders(n) + (durable[LEARNER] >= n) >= 3)
/* Orders logs by how up to date they are. The rival beats the first entry, and loses against the second. */
#define rank(m) (m == 2 && hasRival -> 3 : 2 * durable[m])
#define knowsPromotion(m) (durable[m] >= promotion)

#ifdef BUG_ANNOUNCES_EARLIER_TERM
#define mayAnnounce (!isPromoted)
#else
#define mayAnnounce (commit >= OPENING && !isPromoted)
#endif

#ifdef BUG_COMMITS_WHAT_LEADER_HAS_NOT_SYNCED
#define announcement last
#else
#define announcement durable[LEADER]
#endif

#ifdef BUG_READ_IGNORES_EARLY_COMMITS
#define currentReadIndex commit
#else
#define currentReadIndex max(commit, announced)
#endif

#ifdef BUG_REQUEST_CONFIRMS_OTHER_READ
#define confirms(m) (hasReplied[m] || reader == m || m == 1)  /* An old request of member 1 can arrive at any time. */
#else
#define confirms(m) (hasReplied[m] || reader == m)
#endif

#ifdef BUG_LEARNER_CONFIRMS
#define confirmations (1 + confirms(1) + confirms(2) + confirms(LEARNER))
#else
#define confirmations (1 + confirms(1) + confirms(2) + (isPromoted && confirms(LEARNER)))
#endif
#define isConfirmed (confirmations >= (isPromoted -> 3 : 2))

#ifdef BUG_READ_JOINS_EARLIER_ROUND
#define hasRoundBegun true
#else
#define hasRoundBegun (read == inRound)
#endif

#ifdef BUG_ONE_REPORT_LOWERS_READ_INDEX
#define isNothingCommittedEarly ((hasReplied[1] || hasReplied[2]) && reported <= commit)
#else
#define isNothingCommittedEarly (hasReplied[1] && hasReplied[2] && reported <= commit)
#endif

/* The two properties. */
inline checkThatNoShownEntryIsLost() { assert(shown == LATER || shown <= kept) }
inline checkThatReadIsCurrent(index) { assert(index >= required) }

#define apply(n) shown = max(shown, n); checkThatNoShownEntryIsLost()
#define commitUpTo(n) d_step { leads && commit < n && isOnQuorum(n) -> commit = n; apply(n) }

active [4] proctype member() {
end:
    do
    /* Sync an entry. The learner's log matters only from its promotion on. */
    :: d_step { _pid == LEARNER && !hasLeft[_pid] && isPromoted -> durable[_pid] = last }
    :: d_step {
        _pid != LEARNER && !hasLeft[_pid] && durable[_pid] < last ->
        durable[_pid]++;
        hasRival = hasRival && _pid != 2
    }
    /* Commit early. */
    :: d_step { (_pid == 1 || _pid == 2) && !hasLeft[_pid] -> apply(min(announced, durable[_pid])) }
    /* Campaign, and vote. */
    :: d_step {
        mayLeave && candidate == NOBODY && (_pid != LEARNER || knowsPromotion(_pid)) ->
        candidate = _pid;
        hasLeft[_pid] = true;
        votes = 1
    }
    :: d_step {
        mayLeave && candidate != NOBODY && kept == LATER && !hasLeft[_pid] && rank(candidate) >= rank(_pid) &&
            (_pid != LEARNER || knowsPromotion(candidate)) ->
        hasLeft[_pid] = true;
        votes++
    }
    /* Begin the read, and send the request with the leader's term. */
    :: d_step {
        leads && read == idle && !hasLeft[_pid] ->
        read = requested;
        reader = _pid;
        required = shown
    }
    /* Answer the round. */
    :: d_step {
        _pid != LEADER && hasRoundBegun && !hasLeft[_pid] && !hasReplied[_pid] ->
        hasReplied[_pid] = true;
        reported = (_pid == LEARNER -> reported : max(reported, min(durable[_pid], required)))
    }
    od
}

active proctype leader() {
end:
    do
    :: d_step { leads && last < LAST -> last++ }
    :: d_step { leads && last < LAST && commit >= OPENING && !isPromoted -> last++; promotion = last }
    :: commitUpTo(2)
    :: commitUpTo(3)
    :: commitUpTo(4)
    :: d_step { leads && mayAnnounce && announcement > commit -> announced = announcement }
    /* With three voters, a follower's read is confirmed in this very state, so its round need not be sent. */
    :: d_step {
        leads && read == requested && commit >= OPENING ->
        read = inRound;
        readIndex = min(currentReadIndex, required)
    }
    :: d_step { leads && read == inRound && isConfirmed -> checkThatReadIsCurrent(readIndex) }
    :: d_step { leads && read == inRound && isConfirmed && isNothingCommittedEarly -> checkThatReadIsCurrent(commit) }
    od
}

active proctype otherTerms() {
end:
    do
    :: d_step { durable[2] == 0 && candidate == NOBODY -> hasRival = true }
    :: d_step {
        candidate != NOBODY && kept == LATER && votes >= (knowsPromotion(candidate) -> 3 : 2) ->
        kept = durable[candidate];
        checkThatNoShownEntryIsLost()
    }
    :: d_step { kept != LATER -> shown = LATER }
    od
}
