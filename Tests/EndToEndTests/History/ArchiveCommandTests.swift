import Foundation
import Testing

@Suite("The archive command", .blocking)
struct ArchiveCommandTests {
    /// A program that `tools/setup` has installed, or else one in `PATH`.
    private static func program(_ name: String) -> String? {
        let path = Repository.root + "/.build-clients/s3/bin/" + name
        return access(path, X_OK) == 0 ? path : Program.isInstalled(name) ? name : nil
    }

    private static var hasS3: Bool { program("weed") != nil && program("rclone") != nil && program("age") != nil }

    private func flags(_ command: String) -> [String] { ["--archive-interval", "1s", "--archive-command", command] }
    private func metric(_ name: String) -> String { "etclite_archive_\(name){destination=\"command\"}" }

    @Test("A failing command is retried, gets each file once and in order, and inherits no descriptor")
    func failingCommandIsRetriedInOrder() throws {
        let testDir = try TestDirectory()
        let command = """
            cd \(testDir.path); test -e works || { echo no route to the bucket, 100%% >&2; exit 3; }
            ls -l /proc/$$/fd > descriptors; echo %f >> names; mkdir -p remote; cp %p remote/%f
            """
        let server = try Server(testDir("data"), flags: flags(command))
        let client = server.client()
        let history = HistoryFiles(of: server)
        for number in 1...3 {
            try #require(try client.put("/\(number)", "1").isSuccess && eventually { history.closed.count >= number })
        }
        #expect(
            eventually { server.log.contains("the command exited with status 3: no route to the bucket, 100%;") },
            "\(server.log)"
        )
        // The archiver logs a failure during a step, and publishes its metrics only at the end of that step.
        #expect(try eventually { try client.metric(metric("failures_total")) ?? 0 > 0 })
        #expect(try client.metric(metric("lag_seconds")) ?? 0 > 0)
        try Files.write([], to: testDir("works"))
        try client.awaitArchived("command")
        try server.stop()
        try server.restart()
        try server.stop()

        let names = try String(contentsOfFile: testDir("names"), encoding: .utf8).split(separator: "\n")
        #expect(
            names.compactMap { $0.split(separator: ".", maxSplits: 1).last.map(String.init) }
                == history.closed.map { $0 + ".zst" })
        let descriptors = try String(contentsOfFile: testDir("descriptors"), encoding: .utf8)
        #expect(!descriptors.contains("member") && !descriptors.contains("anon_inode"), "\(descriptors)")
        #expect(try HistoryFiles.restore(testDir("remote"), into: testDir("restored")).files().files.count == 3)
    }

    @Test("A plain copy into one directory keeps the timelines of two clusters with the same IDs apart")
    func flatDirectoryKeepsTimelinesApart() throws {
        let testDir = try TestDirectory()
        try FileManager.default.createDirectory(atPath: testDir("remote"), withIntermediateDirectories: true)
        let server = try Server(testDir("data"), flags: flags("cp %p \(testDir("remote"))/%f"))
        func timelines() -> Set<String> { Set(Files.names(testDir("remote")).map { String($0.prefix { $0 != "." }) }) }
        var values: [String: String] = [:]
        for value in ["first", "second"] {
            try #require(try server.client().put("/a", value).isSuccess)
            try server.client().awaitArchived("command")
            try server.stop()
            values[try #require(timelines().subtracting(values.keys).first)] = value
            Files.remove(server.directory)
            if value == "first" { try server.restart() }
        }
        #expect(try Program.etcliteutl("verify", testDir("remote")).succeeded)
        #expect(try Program.etcliteutl("get", testDir("remote"), "/a").text.contains("has 2 timelines"))
        for (timeline, value) in values {
            #expect(
                try Program.etcliteutl("get", testDir("remote"), "/a", "--raw", "--timeline", timeline).text == value)
        }
    }

    @Test("A hanging command is killed with its children, and delays neither the archive directory nor the shutdown")
    func hangingCommandIsKilled() throws {
        let testDir = try TestDirectory()
        let server = try Server(
            testDir("data"),
            flags: flags("sleep 600 & echo $! >> \(testDir("pids")); wait") + ["--archive-dir", testDir("archive")],
            environment: ["ETCLITE_ARCHIVE_COMMAND_SECONDS": "1"])
        #expect(eventually { server.log.contains("did not end within 1 s") })
        try server.stop()
        try server.restart()
        try #require(try server.client().put("/a", "1").isSuccess)
        try server.client().awaitArchived()
        try server.stop()
        #expect(eventually { server.log.contains("stopping before --archive-command has archived") }, "\(server.log)")
        for pid in try String(contentsOfFile: testDir("pids"), encoding: .utf8).split(separator: "\n") {
            #expect(
                eventually { (try? FileManager.default.destinationOfSymbolicLink(atPath: "/proc/\(pid)/exe")) == nil })
        }
    }

    @Test(
        "Entries that are dropped while the command fails are named as a gap, and a new base makes the archive restorable"
    )
    func droppedEntriesAreNamedAsGap() throws {
        let testDir = try TestDirectory()
        let command = "test ! -e \(testDir("down")) && install -D %p \(testDir("remote"))/%f"
        let server = try Server(testDir("data"), flags: flags(command) + ["--history-max-bytes", "300000"])
        let client = server.client()
        try client.awaitArchived("command")
        try Files.write([], to: testDir("down"))
        for number in 0..<10 {
            try #require(try client.putWithoutEcho("/\(number)", String(repeating: "v", count: 50_000)).isSuccess)
        }
        #expect(try eventually { try client.metric(metric("gaps_total")) == 1 }, "\(server.log)")
        Files.remove(testDir("down"))
        try #require(try client.put("/last", "1").isSuccess)
        try client.awaitArchived("command")
        #expect(eventually { server.log.contains("this member could not archive the entries") }, "\(server.log)")
        #expect(eventually { Files.names(server.directory + "/member/transfer").isEmpty })
        server.kill()
        #expect(try HistoryFiles.restore(testDir("remote"), into: testDir("restored")).files().files.count == 11)
    }

    @Test(
        "An archive that age encrypts and rclone ships to S3 is pruned, verified and restored there",
        .enabled(if: hasS3, "weed, rclone or age is not installed"))
    func archiveIsShippedToS3() throws {
        let testDir = try TestDirectory()
        try FileManager.default.createDirectory(atPath: testDir("s3"), withIntermediateDirectories: true)
        let port = try Ports.free()
        var arguments = [
            "server", "-dir=\(testDir("s3"))", "-ip=127.0.0.1", "-s3", "-s3.port=\(port)",
            "-master.volumeSizeLimitMB=16",
            "-s3.port.iceberg=0", "-master.telemetry=false", "-filer.localSocket=\(testDir("filer.sock"))",
            "-s3.localSocket=\(testDir("s3.sock"))",
        ]
        for name in [
            "master.port", "master.port.grpc", "volume.port", "volume.port.grpc", "filer.port", "filer.port.grpc",
            "s3.port.grpc",
        ] {
            arguments.append("-\(name)=\(try Ports.free())")
        }
        let keys = ["AWS_ACCESS_KEY_ID": "test", "AWS_SECRET_ACCESS_KEY": "test"]
        let weed = try Child(
            try #require(Self.program("weed")), arguments, environment: keys, output: testDir("weed.log"))
        let environment = keys.merging([
            "RCLONE_CONFIG": "/dev/null", "RCLONE_CONFIG_S3_TYPE": "s3", "RCLONE_CONFIG_S3_PROVIDER": "SeaweedFS",
            "RCLONE_CONFIG_S3_ENV_AUTH": "true", "RCLONE_CONFIG_S3_ENDPOINT": "http://127.0.0.1:\(port)",
        ]) { $1 }
        let rclone = try #require(Self.program("rclone"))
        try #require(eventually(within: 90) { (try? Socket(connectingTo: port)) != nil }, "\(weed.text.suffix(2000))")

        let age = try #require(Self.program("age"))
        let key = testDir("key")
        try #require(try Run(age + "-keygen", ["-o", key]).succeeded)
        let ship = "\(age) -e -i \(key) -o \(testDir("out")) %p && \(rclone) copyto \(testDir("out")) s3:etclite/%f.age"
        let server = try Server(
            testDir("data"), flags: flags(ship) + ["--history-retention", "2s"], environment: environment)
        var count = 0
        while server.log.ranges(of: "made a base snapshot").count < 4 {
            count += 1
            try #require(try count < 200 && server.client().put("/\(count)", "1").isSuccess)
            try server.client().awaitArchived("command")
        }
        server.kill()
        Files.remove(server.directory)

        func shell(_ script: String) throws -> String {
            let variables = [
                "LIST": "\(rclone) lsf s3:etclite",
                "FETCH": "echo %f >> fetched; \(rclone) cat s3:etclite/%f.age | \(age) -d -i \(key) -o %p",
            ]
            let prelude = """
                cd \(testDir.path); utl() { \(Program.offlineTool) "$@" --list-command "$LIST" --restore-command "$FETCH"; };
                """
            let run = try Run("/bin/sh", ["-ec", prelude + script], environment: environment.merging(variables) { $1 })
            try #require(run.succeeded, "\(script): \(run.text)")
            return run.text
        }
        let before = try shell("$LIST")
        _ = try shell(
            "utl prune --retention 1s --dry-run > old; sed 's/$/.age/' old | \(rclone) delete s3:etclite --files-from -"
        )
        #expect(try shell("$LIST").count < before.count)
        #expect(try shell("utl verify").contains("ok: no problem found"))
        #expect(try shell("rm fetched; utl restore --data-dir restored; grep -c base- fetched").contains(/\n[12]\n$/))
        #expect(try shell("sort fetched | uniq -d") == "")
        #expect(try Server(testDir("restored")).files().files.count == count)
        weed.kill()
    }
}
