import Foundation
import Testing

@Suite("The archive command", .blocking)
struct ArchiveCommandTests {
    /// A program that `tools/setup` has installed, or else one in `PATH`.
    private static func program(_ name: String) -> String? {
        let path = Repository.root + "/.build-clients/s3/bin/" + name
        return access(path, X_OK) == 0 ? path : Program.isInstalled(name) ? name : nil
    }

    private static var hasS3: Bool { program("weed") != nil && program("rclone") != nil }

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
        let (client, history) = (server.client(), HistoryFiles(of: server))
        for number in 1...3 {
            try #require(try client.put("/\(number)", "1").isSuccess && eventually { history.closed.count >= number })
        }
        #expect(
            eventually { server.log.contains("the command exited with status 3: no route to the bucket, 100%;") }, "\(server.log)"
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
        #expect(names.compactMap { $0.split(separator: ".", maxSplits: 1).last.map(String.init) } == history.closed)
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
            #expect(try Program.etcliteutl("get", testDir("remote"), "/a", "--raw", "--timeline", timeline).text == value)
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
            #expect(eventually { (try? FileManager.default.destinationOfSymbolicLink(atPath: "/proc/\(pid)/exe")) == nil })
        }
    }

    @Test("Entries that are dropped while the command fails are named as a gap, and a new base makes the archive restorable")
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

    @Test("rclone ships the archive to an S3 server, and a download of the bucket restores", .enabled(if: hasS3))
    func archiveIsShippedToS3() throws {
        let testDir = try TestDirectory()
        try FileManager.default.createDirectory(atPath: testDir("s3"), withIntermediateDirectories: true)
        let port = try Ports.free()
        var arguments = [
            "server", "-dir=\(testDir("s3"))", "-ip=127.0.0.1", "-s3", "-s3.port=\(port)", "-master.volumeSizeLimitMB=16",
            "-s3.port.iceberg=0", "-master.telemetry=false", "-filer.localSocket=\(testDir("filer.sock"))",
            "-s3.localSocket=\(testDir("s3.sock"))",
        ]
        for name in [
            "master.port", "master.port.grpc", "volume.port", "volume.port.grpc", "filer.port", "filer.port.grpc", "s3.port.grpc",
        ] {
            arguments.append("-\(name)=\(try Ports.free())")
        }
        let keys = ["AWS_ACCESS_KEY_ID": "test", "AWS_SECRET_ACCESS_KEY": "test"]
        let weed = try Child(try #require(Self.program("weed")), arguments, environment: keys, output: testDir("weed.log"))
        let environment = keys.merging([
            "RCLONE_CONFIG": "/dev/null", "RCLONE_CONFIG_S3_TYPE": "s3", "RCLONE_CONFIG_S3_PROVIDER": "SeaweedFS",
            "RCLONE_CONFIG_S3_ENV_AUTH": "true", "RCLONE_CONFIG_S3_ENDPOINT": "http://127.0.0.1:\(port)",
        ]) { $1 }
        let rclone = try #require(Self.program("rclone"))
        try #require(eventually(within: 90) { (try? Socket(connectingTo: port)) != nil }, "\(weed.text.suffix(2000))")

        let server = try Server(testDir("data"), flags: flags("\(rclone) copyto %p s3:etclite/%f"), environment: environment)
        for number in 0..<20 { try #require(try server.client().put("/\(number)", "1").isSuccess) }
        try server.client().awaitArchived("command")
        server.kill()
        Files.remove(server.directory)
        let download = try Run(rclone, ["copy", "s3:etclite", testDir("download")], environment: environment)
        try #require(download.succeeded, "\(download.text)")
        #expect(try HistoryFiles.restore(testDir("download"), into: testDir("restored")).files().files.count == 20)
        weed.kill()
    }
}
