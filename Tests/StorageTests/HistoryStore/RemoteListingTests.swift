import History
import Raft
import StateStore
import StorageFiles
import Testing

@testable import Archiving
@testable import HistoryStore

extension RemoteListing {
    fileprivate init(names: [String]) { self.init(ArchiveListing(names: names)) }
}

/// The rules of docs/architecture/archive.md on names alone. Tests/Models/remote_archive.py has real members.
@Suite struct RemoteListingTests {
    private let a = Timeline(cluster: ClusterID(0xAAAA_AAAA_AAAA), number: 1)
    private let b = Timeline(cluster: ClusterID(0xBBBB_BBBB_BBBB), number: 2)

    private func log(_ timeline: Timeline, _ first: UInt64, _ last: UInt64) -> String {
        HistoryFile(.segment(first: first, last: last), member: MemberID(1), prefix: timeline, isCompressed: true).name
    }

    private func base(_ timeline: Timeline, _ index: UInt64) -> String {
        HistoryFile(.base(index: index), member: MemberID(1), prefix: timeline, isCompressed: true).name
    }

    private func verdict(_ names: [String]) -> RemoteListing.Verdict { RemoteListing(names: names).verdict }

    private func restores(_ timeline: Timeline, at index: UInt64? = nil) -> RemoteListing.Verdict {
        .restore(RemoteListing.Target(timeline: timeline, index: index))
    }

    /// B was restored from the end of A.
    private var twoTimelines: [String] { [log(a, 1, 90), "seen.\(b).\(a).90", base(b, 92), "timeline.\(b).500"] }

    @Test func onlyTheMarkAloneAllowsAnEmptyStart() {
        #expect(verdict([]) == .noData)
        #expect(verdict(["new-archive"]) == .startEmpty)
        for name in twoTimelines + ["prod/", "\(a)/", "\(a).tar.gz", base(a, 5) + ".age"] {
            #expect(verdict(["new-archive", name]) != .startEmpty, "\(name)")
        }
    }

    @Test func disputeLastsUntilAChoiceOrALaterTimeline() throws {
        let objection = try #require(RemoteListing(names: twoTimelines).objection(by: a))
        let names = twoTimelines + [objection.name]
        #expect(RemoteRecord(name: objection.name) == objection)
        #expect(verdict(names) == .disputed(b) && RemoteListing(names: names).objection(by: a) == nil)
        for chosen in [a, b] {
            let listing = RemoteListing(
                names: names + RemoteListing(names: names).choice(of: chosen, at: nil).map(\.name))
            #expect(listing.verdict == restores(chosen))
            #expect(listing.objection(by: a) == nil && listing.objection(by: b) == nil)
        }
        let c = Timeline(cluster: ClusterID(0xCCCC_CCCC_CCCC), number: 3)
        #expect(verdict(names + RemoteListing(names: names).unseen(by: c).map(\.name) + [base(c, 95)]) == restores(c))
    }

    @Test func earlierChoiceEndsNoDispute() throws {
        let names = [log(a, 1, 90)] + RemoteListing(names: [log(a, 1, 90)]).choice(of: a, at: nil).map(\.name)
        let record = try #require(Disputes(ArchiveListing(names: names)).record(against: a, at: 90))
        #expect(verdict(names + [record.name]) == .disputed(a))
    }

    @Test func timelineThatWasNotReplacedHasNoObjection() {
        #expect(RemoteListing(names: twoTimelines).objection(by: b) == nil)
        // B has yet to upload its first file.
        #expect(RemoteListing(names: [log(a, 1, 90)]).objection(by: b) == nil)
    }

    @Test func rcloneIsNotToldThatItRunsAsAService() {
        let variables = RcloneEnvironment(["INVOCATION_ID": "1", "RCLONE_MULTI_THREAD_STREAMS": "4"]).variables
        #expect(!variables.contains("INVOCATION_ID=1") && variables.contains("RCLONE_MULTI_THREAD_STREAMS=0"))
    }

    @Test func latestTimelineHasSeenTheEndsOfAllOthers() {
        #expect(verdict(twoTimelines) == restores(b))
        #expect(verdict(twoTimelines + [log(a, 80, 90), log(b, 93, 99)]) == restores(b))
        #expect(verdict(twoTimelines + [log(a, 91, 91)]) == .noLatestTimeline)
        #expect(verdict(twoTimelines + ["seen.\(a).\(b).92"]) == .noLatestTimeline)
        #expect(verdict([log(a, 1, 90), base(b, 92)]) == .noLatestTimeline)
    }

    @Test func recordsOfAFounderCountForItsTimeline() {
        let founded = [log(a, 1, 90), "seen.\(b.cluster)-0.\(a).90"]
        #expect(verdict(founded) == restores(a))
        #expect(verdict(founded + [base(b, 92)]) == restores(b))
        #expect(verdict(founded + [base(b, 92), log(a, 91, 91)]) == .noLatestTimeline)
    }

    @Test func interruptedFirstUploadLeavesALatestTimeline() {
        let verdicts = (1...4).map { verdict(Array(twoTimelines.prefix($0))) }
        #expect(verdicts == [restores(a), restores(a), restores(b), restores(b)])
    }

    @Test func timelineThatLostItsFilesIsNotPassedOver() {
        let listing = RemoteListing(names: twoTimelines.filter { $0 != base(b, 92) })
        #expect(listing.verdict == restores(b) && listing.restorableEnds[b] == nil)
    }

    @Test func choiceLapsesWhenItWouldDiscardUnseenWrites() {
        let whole = twoTimelines + RemoteListing(names: twoTimelines).choice(of: a, at: nil).map(\.name)
        #expect(verdict(whole + [log(a, 91, 95)]) == restores(a))
        #expect(verdict(whole + [log(b, 93, 95)]) == .noLatestTimeline)
        let moment = whole + RemoteListing(names: whole).choice(of: a, at: 70).map(\.name)
        #expect(verdict(moment) == restores(a, at: 70))
        #expect(verdict(moment + [log(a, 91, 95)]) == .noLatestTimeline)
    }

    @Test func choiceCountsAsLapsedOnlyUntilItsTimelineIsReplaced() {
        let names = [log(a, 1, 90)]
        let chosen = names + RemoteListing(names: names).choice(of: a, at: 70).map(\.name)
        #expect(RemoteListing(names: chosen).lapsedChoice == nil)
        #expect(RemoteListing(names: chosen + [log(a, 91, 91)]).lapsedChoice == .init(timeline: a, index: 70))
        #expect(RemoteListing(names: chosen + twoTimelines).lapsedChoice == nil)
    }

    @Test func timelineThatHasGrownSinceItWasSeenIsNotSeenAgain() {
        #expect(RemoteListing(names: [log(a, 1, 90)]).neverSeen(by: b) == [.seen(by: b, other: a, end: 90)])
        #expect(RemoteListing(names: twoTimelines + [log(a, 91, 95)]).neverSeen(by: b) == [])
    }

    @Test func listingNoticesAFileThatAnotherLacks() {
        let names = [log(a, 1, 9), base(a, 9), log(a, 10, 20), base(b, 22)]
        let whole = ArchiveListing(names: names.reversed())
        #expect(!whole.hasFiles(missingFrom: ArchiveListing(names: names)))
        for name in names {
            let part = ArchiveListing(names: names.filter { $0 != name })
            #expect(whole.hasFiles(missingFrom: part) && !part.hasFiles(missingFrom: whole), "\(name)")
        }
    }

    @Test func simultaneousChoicesDecideNothing() {
        let choices = [a, b].flatMap { RemoteListing(names: twoTimelines).choice(of: $0, at: nil).map(\.name) }
        #expect(verdict(twoTimelines + choices) == .noLatestTimeline)
    }

    @Test func gapCountsUntilABaseFollowsIt() {
        let names = [log(a, 1, 10), log(a, 12, 20), log(a, 21, 30)]
        #expect(RemoteListing(names: names).restorableEnds[a] == 10)
        #expect(RemoteListing(names: names + [base(a, 15)]).restorableEnds[a] == 30)
    }

    /// Later releases must read these names, and compute the same digest.
    @Test func namesOfRecordsAreStable() {
        let names = twoTimelines + ["chosen.1.\(a).70.6285144842586320339"]
        #expect(verdict(names) == restores(a, at: 70))
        for name in ["new-archive.x", "timeline.\(a).05", "timeline.\(a).\(UInt64.max)", "seen.\(a).1", ""] {
            #expect(RemoteRecord(name: name) == nil, "\(name)")
        }
    }

    @Test func remoteIsNeitherALocalPathNorHasParameters() {
        for text in ["s3:a/b", "c:", ":local:/a,b"] { #expect(Rclone.problem(withRemote: text) == nil, "\(text)") }
        for text in ["", "a/b", "/a:b", ":s3", "-v:", ":s3,key=x:b", "s3://b"] {
            #expect(Rclone.problem(withRemote: text) != nil, "\(text)")
        }
    }

    @Test(arguments: [
        "bad key hunter2", #"for ":sftp,user=u,pass='my hunter3':a":"#, "Get https://u:hunter3@host/a:",
        #"Get "https://host/a?sv=1&sig=hunter3":"#,
    ])
    func errorOfRcloneKeepsItsCauseButNoSecret(text: String) {
        let output = "2027/01/03 15:42:01 DEBUG : hunter4\n2027/01/03 15:42:01 Failed \(text) denied\n\tstatus 403\n"
        let message = RcloneEnvironment(["AWS_SECRET_ACCESS_KEY": "hunter2"]).lastError(in: Array(output.utf8))
        #expect(message.hasPrefix("Failed") && message.hasSuffix("denied status 403") && !message.contains("hunter"))
    }

    @Test func malformedLineOfTheConfigurationIsNotQuoted() {
        let start = #"Failed to load config file "/rclone.conf": "#
        let output = "2027/01/03 15:42:01 \(start)could not parse line: hunter2\n"
        let message = RcloneEnvironment([:]).lastError(in: Array(output.utf8))
        #expect(message == start + "a line is neither a section nor a setting")
    }
}
