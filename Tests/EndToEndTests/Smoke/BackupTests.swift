import Foundation
import Glibc
import Testing

/// Online and offline backups, and restoring from them.
@Suite("Backup and restore", .blocking)
struct BackupTests {
    @Test("A hot backup under load contains every write acknowledged before it, and a server starts from it")
    func hotBackupUnderLoadContainsAcknowledgedWrites() throws {
        let testDir = try TestDirectory()
        let server = try Server(testDir("data"))
        let before = Ledger()
        let first = Load(on: server.port, before, .init(round: 1))
        #expect(eventually { before.acknowledged > 300 })
        try first.stop()

        // Write to different keys during the backups, so that the ledger still describes what they must contain.
        let client = server.client()
        let stopSignal = NSLock()
        stopSignal.lock()
        let writes = DispatchQueue(label: "writes")
        let port = server.port
        writes.async {
            let client = HTTPClient(port: port)
            var number = 0
            while !stopSignal.try() {
                number += 1
                _ = try? client.put("/during/k\(number % 50)", "\(number)")
            }
        }
        for number in 1...3 {
            let run = try Program.etcliteutl(
                "backup", "--endpoints", "http://127.0.0.1:\(server.port)", testDir("hot\(number)"), "--json")
            #expect(run.succeeded, "\(run.text)")
            let index = try client.put("/index", "\(number)").index
            let report = try JSONDecoder().decode(BackupReport.self, from: Data(run.text.utf8))
            #expect(report.v2Index >= before.highestIndex && report.v2Index <= index)
            #expect(ISO8601DateFormatter().date(from: report.created) != nil)
        }
        let plain = try client.request("GET", "/etclite/backup")
        #expect(plain.status == 200 && plain.headers["content-length"] == "\(plain.body.count)")
        try Files.write(plain.body, to: testDir("plain"))
        stopSignal.unlock()
        writes.sync {}
        // The flush thread removes the saved pages some time after a download has ended.
        #expect(eventually { Files.names(server.directory + "/member/transfer").isEmpty })

        let cluster = try client.get("/").headers["x-etcd-cluster-id"]
        for file in ["hot1", "hot3", "plain"] {
            let restore = try Program.etcliteutl("restore", testDir(file), "--data-dir", testDir(file + ".etcd"))
            #expect(restore.succeeded, "\(restore.text)")
            let restored = try Server(testDir(file + ".etcd"))
            try before.expectNoViolations(on: restored)
            let response = try restored.client().put("/new", "1")
            #expect(response.index > before.highestIndex)
            #expect(response.headers["x-etcd-cluster-id"] != cluster)
            #expect(
                try restored.client().request("GET", "/v2/members").text
                    != server.client().request("GET", "/v2/members").text)
            // A watcher of the old cluster gets error 401, "event index cleared".
            let cleared = try restored.client().request(
                "GET", "/v2/keys/?wait=true&recursive=true&waitIndex=\(before.highestIndex)")
            #expect(try cleared.decodeBody().errorCode == 401, "\(cleared.text)")
            restored.kill()
            let check = try Program.etcliteutl("check", testDir(file + ".etcd"))
            #expect(check.succeeded, "\(check.text)")
        }
        if Program.isInstalled("sqlite3") {
            let shell = try Program.sqlite3(
                testDir("hot1"),
                "select keys_index >= \(before.highestIndex), length(state_hash) from backup; select count(*) > 0 from v2_keys"
            )
            #expect(shell.text == "1|32\n1\n", "\(shell.text)")
        }
    }

    private struct BackupReport: Decodable {
        let v2Index: UInt64
        let created: String
    }

    @Test func backupOfAFrozenMemberFailsAtItsTimeoutAndLeavesNoFile() throws {
        let testDir = try TestDirectory()
        let server = try Server(testDir("data"))
        server.child.send(SIGSTOP)
        defer { server.child.send(SIGCONT) }
        let run = try Program.etcliteutl(
            "backup", "--endpoints", "127.0.0.1:\(server.port)", "--command-timeout", "1s", testDir("saved.db"))
        #expect(run.termination == .exit(2) && run.text.contains("deadline exceeded"), "\(run.text)")
        #expect(!Files.names(testDir.path).contains { $0.contains("saved.db") })
    }

    @Test(
        "A backup of a killed server's directory includes entries that were only in its log, and leaves the directory unchanged"
    )
    func coldBackupIncludesUnappliedEntriesAndLeavesSourceUnchanged() throws {
        let testDir = try TestDirectory()
        let (directory, ledger) = try Sample.short().copy(to: testDir("data"))
        let before = try Sample.fingerprint(directory)
        #expect(try Program.etcliteutl("backup", directory, testDir("cold")).succeeded)
        #expect(try Sample.fingerprint(directory) == before)
        #expect(
            try Program.etcliteutl("restore", testDir("cold"), "--data-dir", testDir("new"), "--bump-revision", "1000")
                .succeeded)
        let server = try Server(testDir("new"))
        try ledger.expectNoViolations(on: server)
        #expect(try server.client().put("/new", "1").index > ledger.highestIndex + 1000)
    }

    @Test(
        "etclitectl backup creates a single-member directory with new IDs from a running member, a killed member, or over HTTP"
    )
    func ctlBackupCreatesSingleMemberDirectoryWithNewIDs() throws {
        let testDir = try TestDirectory()
        let cluster = try LocalCluster(["a", "b", "c"], in: testDir)
        try cluster.start()
        let ledger = Ledger()
        let load = Load(on: try cluster.leader().port, ledger, .init(writers: 4, round: 1))
        #expect(eventually(within: 20) { ledger.acknowledged > 200 })
        // Compare with this member's own index, because it may not have applied every acknowledged write.
        let one = cluster.members[0]
        let minIndex = try one.client().get("/").index
        let hot = try Run(Program.client, ["backup", "--data-dir", one.directory, "--backup-dir", testDir("hot")])
        let id = try one.id()
        #expect(hot.succeeded && hot.text.contains("backed up member \(id) of cluster "), "\(hot.text)")
        try load.stop()
        #expect(eventually { (try? one.files().index) == (try? cluster.leader().files().index) })
        let (before, index) = try one.files()
        let http = try Run(
            Program.client,
            [
                "--endpoints", "http://127.0.0.1:\(one.port)", "backup", "--backup-dir", testDir("new/over/http"),
                "--with-v3",
            ])
        #expect(http.succeeded, "\(http.text)")
        let ids = try one.client().request("GET", "/v2/members").text
        let clusterID = try one.client().get("/").headers["x-etcd-cluster-id"]
        for member in cluster.members { member.kill() }
        mkdir(testDir("cold"), 0o700)
        let cold = try Run(Program.client, ["backup", "--data-dir", one.directory, "--backup-dir", testDir("cold")])
        #expect(cold.termination == .exit(1) && cold.text.contains("other voters"), "\(cold.text)")
        #expect(Files.names(testDir.path).allSatisfy { !$0.contains(".backup-") && !$0.contains("partial") })

        for (name, flags) in [("hot", []), ("cold", []), ("new/over/http", ["--force-new-cluster"])] {
            let check = try Program.etcliteutl("check", testDir(name))
            #expect(check.succeeded, "\(check.text)")
            let server = try Server(testDir(name), flags: flags)
            let text = try server.client().request("GET", "/v2/members").text
            let id = try #require(text.firstMatch(of: /"id":"([0-9a-f]+)"/)).1
            #expect(!ids.contains(id) && text.components(separatedBy: "\"id\"").count == 2, "\(text)")
            #expect(
                text.contains("\"peerURLs\":[\"http://localhost:2380\"]") && text.contains("\"name\":\"default\""),
                "\(text)")
            #expect(try server.client().get("/").headers["x-etcd-cluster-id"] != clusterID)
            if name != "hot" {
                let after = try server.files()
                #expect(after.files.mapValues(\.value) == before.mapValues(\.value))
                #expect(after.index >= index)
            }
            #expect(try server.client().put("/new", "1").index > minIndex)
            server.kill()
        }
        let again = try Run(Program.client, ["backup", "--data-dir", one.directory, "--backup-dir", testDir("cold")])
        #expect(again.termination == .exit(1) && again.text.contains("is not empty"), "\(again.text)")
        let nothing = try Run(
            Program.client, ["backup", "--data-dir", testDir("nowhere"), "--backup-dir", testDir("no")])
        #expect(nothing.termination == .exit(1) && nothing.text.contains("nowhere"), "\(nothing.text)")
        #expect(!Files.exists(testDir("no")))
    }

    @Test("A cluster is restored as in etcd: each member from the same file, with the full --initial-cluster")
    func clusterIsRestoredFromOneSnapshotFile() throws {
        let testDir = try TestDirectory()
        let old = try LocalCluster(["old"], in: testDir)
        try old.start()
        for number in 1...20 { _ = try V3JSONClient(port: old.members[0].port).put("/k\(number)", "\(number)") }
        func ctl(_ words: String...) throws -> Run { try Run(Program.client, words, environment: ["ETCDCTL_API": "3"]) }
        #expect(try ctl("--endpoints", "127.0.0.1:\(old.ports[0])", "snapshot", "save", testDir("backup.db")).succeeded)
        try old.members[0].stop()

        let new = try LocalCluster(["a", "b", "c"], in: testDir)
        let all = new.members.map { "\($0.name)=\($0.peerURL)" }
        func restore(_ member: LocalCluster.Member, _ cluster: [String]) throws -> Run {
            try ctl(
                "snapshot", "restore", testDir("backup.db"), "--name", member.name, "--initial-cluster",
                cluster.joined(separator: ","),
                "--initial-advertise-peer-urls", member.peerURL, "--data-dir", member.directory, "--bump-revision",
                "1000",
                "--mark-compacted")
        }
        for (cluster, expectedError) in [
            (Array(all.dropFirst()), "couldn't find local name"),
            (all + ["d=10.0.0.1:2380"], "error setting up initial cluster"),
            (all + ["d=http://10.0.0.1"], "does not have the form"),
            (all + ["d=\(new.members[0].peerURL)"], "has duplicate url"),
            (["a=http://10.0.0.1:2380"], "--initial-advertise-peer-urls"),
        ] {
            let run = try restore(new.members[0], cluster)
            #expect(
                !run.succeeded && run.text.contains(expectedError) && !Files.exists(new.members[0].directory),
                "\(run.text)")
        }
        for member in new.members {
            let run = try restore(member, member.name == "b" ? all.reversed() : all)
            #expect(run.succeeded, "\(run.text)")
        }
        try new.start()
        #expect(try V3JSONClient(port: new.ports[1]).put("/new", "1") != nil)
        for port in new.ports {
            let found = try V3JSONClient(port: port).range("/")
            #expect(
                found.states.count == 21 && found.states.first { $0.key == "/new" }?.created ?? 0 > 1000, "\(found)")
        }
        for member in new.members { try member.stop() }
        #expect(try Set(new.members.map { try $0.stateHash() }).count == 1)
    }

    @Test("With auth enabled, a backup over HTTP requires root credentials from a flag or an environment variable")
    func httpBackupRequiresRootWhenAuthIsEnabled() throws {
        let testDir = try TestDirectory()
        let server = try Server(testDir("data"))
        let url = "http://127.0.0.1:\(server.port)"
        func ctl(_ words: [String], _ environment: [String: String] = [:]) throws -> Run {
            try Run(
                Program.client, ["--endpoints", url] + words,
                environment: environment.merging(["ETCDCTL_API": "2"]) { $1 })
        }
        for words in [["user", "add", "root:secret"], ["user", "add", "alice:pw"], ["auth", "enable"]] {
            #expect(try ctl(words).succeeded)
        }
        for (words, environment) in [([], [:]), (["-u", "alice:pw"], [:]), ([], ["ETCDCTL_USERNAME": "root:wrong"])]
            as [([String], [String: String])]
        {
            let run = try ctl(words + ["backup", "--backup-dir", testDir("no")], environment)
            #expect(run.termination == .exit(1) && run.text.contains("401"), "\(run.text)")
        }
        #expect(!Files.exists(testDir("no")))
        #expect(try ctl(["--username", "root:secret", "backup", "--backup-dir", testDir("one")]).succeeded)
        #expect(try ctl(["backup", "--backup-dir", testDir("two")], ["ETCDCTL_USERNAME": "root:secret"]).succeeded)
        server.kill()
        // The backup includes users and roles.
        let restored = try Server(testDir("two"))
        #expect(
            try Run(
                Program.client,
                ["--endpoints", "http://127.0.0.1:\(restored.port)", "-u", "root:secret", "user", "list"],
                environment: ["ETCDCTL_API": "2"]
            )
            .text == "alice\nroot\n")
    }

    @Test("Each concurrent backup request gets a complete backup, and none is copied to disk")
    func concurrentBackupsAreCompleteOrRejected() throws {
        let testDir = try TestDirectory()
        let server = try Server(testDir("data"))
        let client = server.client()
        let value = String(repeating: "x", count: 100_000)
        for number in 0..<60 { _ = try client.put("/large/\(number)", value) }
        let requests = ConcurrentRequests()
        for number in 0..<12 { requests.start("\(number)", server.port) { try $0.request("GET", "/etclite/backup") } }
        var maxConcurrent = 0
        let transfer = server.directory + "/member/transfer"
        for _ in 0..<400 {
            let numbers = Set(Files.names(transfer).compactMap { $0.split(separator: ".").first })
            maxConcurrent = max(maxConcurrent, numbers.count)
            usleep(5000)
        }
        let responses = try requests.awaitResponses(within: 60).map(\.1)
        let complete = responses.filter { $0.status == 200 }
        #expect(complete.count == 12, "\(responses.map(\.status))")
        for response in complete {
            #expect(response.headers["content-length"] == "\(response.body.count)" && response.body.count > 6_000_000)
        }
        #expect(maxConcurrent == 0)
        #expect(try client.request("GET", "/etclite/backup").status == 200)
        #expect(eventually { Files.names(transfer).isEmpty })
    }

    @Test(
        "A stalled download is aborted when its saved pages take too much space, and neither stops writes nor counts as a long reader"
    )
    func stalledDownloadIsAbortedAndWritesContinue() throws {
        let testDir = try TestDirectory()
        let limits = ["TRANSFER_GROWTH", "READER_WARNING", "TREE_CHECKPOINT"].map {
            ("ETCLITE_\($0)_BYTES", "\(4 << 20)")
        }
        // With so low a limit, the short reads of a base snapshot or a scrub would cause the warning too.
        let flags = ["--v2-max-events=1", "--history-retention=0", "--scrub-interval=0"]
        let server = try Server(testDir("data"), flags: flags, environment: Dictionary(uniqueKeysWithValues: limits))
        let client = server.client()
        let value = String(repeating: "v", count: 1_000_000)
        for number in 0..<20 { #expect(try client.putWithoutEcho("/large/\(number)", value).isSuccess) }
        let socket = try Socket(connectingTo: server.port, timeoutSeconds: 60)
        try socket.send(Array("GET /etclite/backup HTTP/1.1\r\nHost: x\r\n\r\n".utf8))
        var received = try socket.receive().count
        let frozenBytes = Files.size(server.directory + "/member/tree.db")
        let start = monotonicSeconds
        // New values reuse the pages of the old ones, once those have left the event history.
        for number in 0..<100 {
            // The server disconnects a client that reads nothing for a minute, and then never logs the abort.
            while Double(received) < (monotonicSeconds - start) * 64_000, let bytes = try? socket.receive(),
                !bytes.isEmpty
            {
                received += bytes.count
            }
            #expect(try client.putWithoutEcho("/large/\(number % 20)", value).isSuccess)
        }
        #expect(eventually { Files.names(server.directory + "/member/transfer").isEmpty })
        while let bytes = try? socket.receive(), !bytes.isEmpty { received += bytes.count }
        #expect(received < frozenBytes)
        #expect(eventually { server.log.contains("the transfer was aborted, because the writes since its start") })
        #expect(!server.log.contains("keeps a read transaction"), "\(server.log)")
    }

    @Test("A client that disconnects during a backup leaves no files behind")
    func abandonedDownloadLeavesNoFiles() throws {
        let testDir = try TestDirectory()
        let (directory, ledger) = try Sample.short().copy(to: testDir("data"))
        let server = try Server(directory)
        // Make the backup too large to be sent at once.
        let value = String(repeating: "v", count: 1_000_000)
        for number in 0..<4 { #expect(try server.client().putWithoutEcho("/large/\(number)", value).isSuccess) }
        for _ in 0..<5 {
            let socket = try Socket(connectingTo: server.port)
            try socket.send(Array("GET /etclite/backup HTTP/1.1\r\nHost: x\r\n\r\n".utf8))
            _ = try socket.receive()
            socket.close()
        }
        #expect(eventually { Files.names(directory + "/member/transfer").isEmpty })
        try ledger.expectNoViolations(on: server)
    }
}
