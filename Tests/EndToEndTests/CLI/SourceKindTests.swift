import Foundation
import StorageFiles
import Testing

/// Every command that reads a data directory, against every state in which an operator finds one.
///
/// Each source has had the keys `/first/k` and `/second/k` written and acknowledged. A command gives both, or says what
/// is missing.
@Suite("Offline commands give all that a source holds, or say what is missing", .blocking)
final class SourceKindTests {
    enum Kind: CaseIterable {
        case running, paused, killed, afterPowerCut, copied, copiedWithLaterState
        case runningRecorder, pausedRecorder, killedRecorder

        var isLive: Bool { [.running, .paused, .runningRecorder, .pausedRecorder].contains(self) }
        var isCopy: Bool { self == .copied || self == .copiedWithLaterState }

        /// The pattern that every command must print, because the files cannot show that they are complete.
        var warning: String? {
            switch self {
            case .running, .paused, .killed, .afterPowerCut, .runningRecorder: nil
            case .copied, .copiedWithLaterState: "is a copy of a running member|copied while the member ran"
            case .pausedRecorder: "does not respond"
            case .killedRecorder: "did not stop cleanly"
            }
        }
    }

    private struct Command {
        enum Trait {
            case needsStoppedSource
            /// It rejects a log that may lack something, because the same member would continue with it.
            case needsWholeLog
            /// It reads only what has been flushed.
            case skipsLog
        }

        /// A shell command that reads `$S`, and may create `$NEW`.
        let line: String
        var traits: Set<Trait> = []
        /// The patterns that show the first key, and both keys.
        var first = "/first/"
        var both = "/second/"
    }

    private static let commands: [Command] = {
        let list = "; utl ls $NEW --v3"
        let one = "v3 keys: +[12]"
        let two = "v3 keys: +2"
        return [
            Command(line: "utl get $S /first/k --v3; utl get $S /second/k --v3", first: "one\n", both: "two\n"),
            Command(line: "utl ls $S"), Command(line: "utl du $S / --v3"), Command(line: "utl log $S"),
            Command(line: "utl history $S / --prefix --v3"), Command(line: "utl diff $S --v3 --from @1"),
            Command(line: "utl status $S", first: one, both: two),
            Command(line: "utl verify $S", traits: [.needsWholeLog], first: "ok: ", both: "ok: "),
            Command(line: "utl backup $S $NEW", first: one, both: two),
            Command(line: "utl backup --tree-only $S $NEW", traits: [.skipsLog], first: one, both: two),
            Command(line: "utl export $S $NEW", first: one, both: two),
            Command(line: "utl snapshot status $S/member/snap/db", first: ", [23], [12], ", both: ", 3, 2, "),
            Command(line: "utl hashkv $S/member/snap/db", first: ", [23], ", both: ", 3, "),
            Command(line: "utl snapshot restore $S/member/snap/db --data-dir $NEW" + list),
            Command(line: "ctl backup --data-dir $S --backup-dir $NEW" + list),
            Command(line: "utl replay $S --to now --into $NEW" + list),
            Command(line: "utl replay $S --to 0s --into $NEW" + list),
            Command(line: "utl restore --archive $S/member/history --data-dir $NEW" + list, traits: [.skipsLog]),
            Command(line: "utl replay $S --into $NEW" + list, traits: [.needsStoppedSource, .needsWholeLog]),
            Command(line: "utl compact $S --into $NEW" + list, traits: [.needsStoppedSource, .needsWholeLog]),
            Command(line: "utl salvage $S --into $NEW" + list, traits: [.needsStoppedSource]),
        ]
    }()

    private let testDir: TestDirectory
    /// The processes of a source, which end with the test.
    private var owners: [AnyObject] = []

    init() throws { testDir = try TestDirectory() }

    @Test(arguments: Kind.allCases)
    func everyCommandGivesBothKeysOrSaysWhatIsMissing(kind: Kind) throws {
        let source = try makeSource(kind)
        let functions = #"utl() { "$UTL" "$@"; }; ctl() { "$CTL" "$@"; }; "#
        var children: [Child] = []
        for (number, command) in Self.commands.enumerated() {
            let variables = [
                "S": source, "NEW": testDir("new-\(number)"), "UTL": Program.offlineTool, "CTL": Program.client,
            ]
            children.append(
                try Child(
                    "/bin/sh", ["-c", functions + command.line], environment: variables,
                    output: testDir("\(number).log")))
            // Each command waits for a paused recorder for seconds, so those run side by side.
            if kind != .pausedRecorder { _ = children.last?.wait(seconds: 120) }
        }
        for (command, child) in zip(Self.commands, children) {
            try #require(child.wait(seconds: 120) != nil, "\(command.line)")
            #expect(try isRight(child.text, of: command, on: kind), "\(command.line):\n\(child.text)")
        }
        let page = try BrowserView(source, in: testDir).child.text
        #expect(try kind.warning.map { page.contains(try Regex($0)) } ?? true, "\(page)")
    }

    @Test func choiceOfASurvivorCallsACopyIncompleteAndNotCorrupt() throws {
        let copy = try makeSource(.copied)
        let text = try Program.etcliteutl("status", copy, testDir("missing")).text
        #expect(
            text.contains("excluded, incomplete") && text.contains("--to now") && !text.contains("is corrupt"),
            "\(text)")
    }

    private func isRight(_ text: String, of command: Command, on kind: Kind) throws -> Bool {
        func has(_ pattern: String) throws -> Bool { text.contains(try Regex(pattern)) }
        if kind.isLive, command.traits.contains(.needsStoppedSource) { return try has("a server is running") }
        if command.traits.contains(.skipsLog) {
            return try has(command.both) || has(command.first) && has("omitted|" + (kind.warning ?? "omitted"))
        }
        if let warning = kind.warning {
            if kind.isCopy, command.traits.contains(.needsWholeLog) { return try has(warning) && !has(command.first) }
            return try has(warning) && has(kind == .copiedWithLaterState ? command.both : command.first)
        }
        guard kind == .afterPowerCut else { return try has(command.both) }
        return try has(command.both) || has(command.first) && has("not known to be committed|were not applied")
    }

    // MARK: Sources

    private func put(_ name: String, _ value: String, port: UInt16) throws {
        try #require(try V3JSONClient(port: port).put("/\(name)/k", value) != nil)
    }

    /// Writes the first key, and waits until it is in every file.
    private func putFirst(port: UInt16, flushing directory: String) throws {
        try put("first", "one", port: port)
        try #require(
            try eventually(pause: 0.25) {
                try Program.etcliteutl("ls", directory + "/member/history").text.contains("/first/k")
            })
    }

    private func makeSource(_ kind: Kind) throws -> String {
        if kind == .afterPowerCut { return try makeMemberAfterPowerCut() }
        let server = try Server(testDir("data"))
        owners.append(server)
        if [.runningRecorder, .pausedRecorder, .killedRecorder].contains(kind) {
            return try makeRecording(kind, of: server)
        }
        try putFirst(port: server.port, flushing: server.directory)
        if kind.isCopy { return try makeCopy(kind, of: server) }
        try put("second", "two", port: server.port)
        if kind == .paused { server.child.send(SIGSTOP) }
        if kind == .killed { server.kill() }
        return server.directory
    }

    /// The commit marker is never synced, so a power cut can take it.
    private func makeMemberAfterPowerCut() throws -> String {
        let cluster = try LocalCluster(["a", "b"], in: testDir)
        try cluster.start()
        let leader = try cluster.leader()
        try putFirst(port: leader.port, flushing: leader.directory)
        try put("second", "two", port: leader.port)
        for member in cluster.members { member.kill() }
        Files.remove(leader.directory + "/member/log.db.commit")
        return leader.directory
    }

    /// The log is copied before the second write, and all other files after it.
    private func makeCopy(_ kind: Kind, of server: Server) throws -> String {
        func copy(_ line: String) throws {
            server.child.send(SIGSTOP)
            defer { server.child.send(SIGCONT) }
            try #require(try Run("/bin/sh", ["-ec", "cd \"$0\"; " + line, testDir.path]).succeeded)
        }
        try copy("mkdir early; cp data/member/log.db data/member/log.db-* early")
        try put("second", "two", port: server.port)
        if kind == .copiedWithLaterState { try server.stop() }
        try copy("cp -a data copy; rm -f copy/member/log.db-*; cp early/* copy/member")
        return testDir("copy")
    }

    private func makeRecording(_ kind: Kind, of server: Server) throws -> String {
        let path = testDir("recording")
        let recorder = try Child(
            Program.offlineTool, ["record", "--endpoints", "http://127.0.0.1:\(server.port)", "--data-dir", path],
            output: testDir("recorder.log"))
        owners.append(recorder)
        try #require(eventually(within: 60) { recorder.text.contains(" after revision ") }, "\(recorder.text)")
        try putFirst(port: server.port, flushing: path)
        if kind == .killedRecorder { recorder.kill() }
        if kind == .pausedRecorder {
            // For a moment after it has served a command, a recorder counts as up to date.
            let isPausedInBetween = eventually {
                recorder.send(SIGSTOP)
                if !FlushSignal(DataDirectory(path: path)).requestUnloggedChanges() { return true }
                recorder.send(SIGCONT)
                return false
            }
            try #require(isPausedInBetween)
        }
        try put("second", "two", port: server.port)
        if kind == .runningRecorder {
            try #require(try eventually { try Program.etcliteutl("ls", path).text.contains("/second/") })
        }
        return path
    }
}
