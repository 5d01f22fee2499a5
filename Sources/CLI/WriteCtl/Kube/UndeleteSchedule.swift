/// Decides when an undelete writes, and how long it checks the outcome. Times count from the confirmation.
struct UndeleteSchedule {
    /// A program that is still deleting would take restored objects again, so the writes wait for a pause.
    private static let quietPeriod = Duration.seconds(3)
    /// A controller that is emptying a rescued namespace must finish its pass, which does not show in the store.
    private static let rescuePause = Duration.seconds(5)
    /// On a busy cluster, deletions may never pause.
    private static let maxFollowing = Duration.seconds(120)
    /// A Job waits 10 s after it has lost a Pod.
    private static let minPatience = Duration.seconds(20)

    private let wait: Duration
    private var quietAt = Duration.zero
    private var lastWrite = Duration.zero
    private var lastProgress = Duration.zero
    private var leastMissing = Int.max

    init(wait: Duration) { self.wait = wait }

    mutating func noteDeletion(at now: Duration) { quietAt = max(quietAt, now + Self.quietPeriod) }
    mutating func noteRescue(at now: Duration) { quietAt = max(quietAt, now + Self.rescuePause) }

    mutating func noteWrite(at now: Duration) {
        lastWrite = now
        leastMissing = .max
    }

    func followsBurst(at now: Duration) -> Bool { now < Self.maxFollowing }
    func mayWrite(at now: Duration) -> Bool { now >= quietAt || !followsBurst(at: now) }

    /// Whether the objects have stayed long enough, and the Pods are there or have stopped coming.
    mutating func isOver(missingPods: Int, at now: Duration) -> Bool {
        if missingPods < leastMissing {
            leastMissing = missingPods
            lastProgress = now
        }
        return now - lastWrite >= wait && (missingPods == 0 || now - lastProgress >= max(wait * 3, Self.minPatience))
    }
}
