import Foundation
import Testing

@Suite("History: retention", .blocking)
struct RetentionTests {
    private let value = String(repeating: "v", count: 50_000)

    private func status(of server: Server) throws -> String {
        try Run(Program.client, ["--endpoints", "127.0.0.1:\(server.port)", "status", "--history"]).text
    }

    @Test("A deleted secret leaves the history after the retention, and the state can still be rebuilt")
    func deletedSecretExpires() throws {
        let testDir = try TestDirectory()
        let server = try Server(testDir("data"), flags: ["--history-retention", "3s"])
        let client = V3JSONClient(port: server.port)
        let history = HistoryFiles(of: server)
        try #require(try client.put("secret", "swordfish") != nil)
        let revision = try #require(
            try client.call("kv/deleterange", ["key": V3JSONClient.base64("secret")]).flatMap(V3JSONClient.revision))
        try #require(try client.call("kv/compaction", ["revision": "\(revision)", "physical": true]) != nil)
        #expect(eventually { history.contains("swordfish") })
        #expect(
            eventually { history.open.isEmpty && history.closed.isEmpty && history.bases.count == 1 },
            "\(Files.names(history.path))")
        #expect(!history.contains("swordfish"))
        // The archiver publishes its metrics only after it has removed the files.
        let isPublished = try eventually {
            let oldest = try server.client().metric("etclite_history_oldest_index") ?? 0
            let base = try server.client().metric("etclite_history_base_index") ?? 0
            return oldest > 0 && oldest == base
        }
        #expect(isPublished)
        #expect(try server.client().metric("etclite_history_limited_by_size") == 0)
        #expect(try server.client().metric("etclite_backup_age_seconds")?.isFinite == true)
    }

    @Test("The history stays within its size limit, keeps the newest changes, and has a base for them")
    func sizeLimitKeepsNewestChanges() throws {
        let testDir = try TestDirectory()
        let server = try Server(testDir("data"), flags: ["--history-max-bytes", "3000000", "--v2-max-events", "1"])
        let client = server.client()
        let history = HistoryFiles(of: server)
        for number in 0..<60 {
            try #require(try client.putWithoutEcho("/key", "value \(number) " + value).isSuccess)
            if number % 5 == 4 { try #require(eventually { history.contains("value \(number) ") }) }
        }
        let hasShrunk = eventually { history.recordedBytes <= 3_000_000 && !history.bases.isEmpty }
        #expect(hasShrunk, "\(history.listing) \(server.log)")
        #expect(history.contains("value 55 ") && !history.contains("value 0 "))
        // The archiver publishes its metrics only after it has removed the files.
        #expect(try eventually { try client.metric("etclite_history_oldest_index") ?? 0 > 0 })
        #expect(try client.metric("etclite_history_gaps_total") == 0)
        #expect(try client.metric("etclite_history_limited_by_size") == 1)
        #expect(try status(of: server).contains("the size limit of 3000000 bytes, not the retention"))
        try server.stop()
        #expect(try Program.etcliteutl("status", server.directory).text.contains("the size limit, not the retention"))
    }

    @Test("A base that does not fit is reported once with the size that it needs")
    func missingBaseIsReported() throws {
        let testDir = try TestDirectory()
        let server = try Server(testDir("data"), flags: ["--history-max-bytes", "400000"])
        let client = server.client()
        for number in 0..<20 { try #require(try client.putWithoutEcho("/\(number)", value).isSuccess) }
        #expect(
            try eventually { try client.metric("etclite_history_base_needed_bytes") ?? 0 > 3_000_000 }, "\(server.log)")
        #expect(try status(of: server).contains("no base snapshot fits"))
        try server.stop()
        #expect(server.messages.count { $0.contains("set --history-max-bytes to at least") } == 1, "\(server.log)")
        #expect(try Program.etcliteutl("status", server.directory).text.contains("no base snapshot fits"))
        try server.restart(moreFlags: ["--history-max-bytes", "100000000"])
        #expect(
            try eventually { try !Program.etcliteutl("status", server.directory).text.contains("--history-max-bytes") })
    }

    @Test("Turning the history off removes it, and turning it on again makes a base at once")
    func turningOffRemovesHistory() throws {
        let testDir = try TestDirectory()
        let server = try Server(testDir("data"))
        let history = HistoryFiles(of: server)
        try #require(try server.client().put("/a", "1").isSuccess)
        try server.stop()
        #expect(
            history.closed.count == 1 && history.open.isEmpty && history.bases.isEmpty,
            "a clean shutdown closes the segment")
        try server.restart(environment: ["ETCD_HISTORY_RETENTION": "0"])
        try #require(try server.client().put("/a", "2").isSuccess)
        #expect(eventually { !Files.exists(history.path) })
        try server.stop()
        #expect(!Files.exists(history.path))
        try server.restart()
        #expect(eventually { history.bases.count == 1 })
    }

    @Test("The history gives up its space when the disk stays nearly full, and no write fails")
    func historyGivesWayOnSmallDisk() throws {
        let testDir = try TestDirectory()
        let disk = try SmallDisk.mount(testDir("disk"), megabytes: 64)
        let server = try Server(
            disk.path + "/data", flags: ["--v2-max-events", "1", "--history-max-bytes", "10000000"],
            environment: ["ETCLITE_LOW_DISK_SECONDS": "1"])
        let client = server.client()
        let history = HistoryFiles(of: server)
        for _ in 0..<100 { try #require(try client.putWithoutEcho("/key", value).isSuccess) }
        try #require(eventually { history.recordedBytes > 4 << 20 })
        var fillers: [String] = []
        // The member returns the space of its log and WALs meanwhile.
        func fillDisk() throws {
            var status = statvfs()
            statvfs(disk.path, &status)
            let path = disk.path + "/filler\(fillers.count)"
            let bytes = Int(status.f_bavail * status.f_frsize) - (8 << 20)
            guard bytes > 0 else { return }
            try Files.write([UInt8](repeating: 1, count: bytes), to: path)
            fillers.append(path)
        }
        let hasShrunk = try eventually {
            try fillDisk()
            return history.recordedBytes <= 4 << 20
        }
        #expect(hasShrunk, history.listing)
        let hasGap = try eventually {
            try fillDisk()
            try #require(try client.put("/key", "lost").isSuccess)
            return try client.metric("etclite_history_gaps_total") == 1
        }
        #expect(hasGap)
        for path in fillers { Files.remove(path) }
        #expect(
            try eventually {
                try client.put("/key", "recorded").isSuccess && history.contains("recorded") && !history.bases.isEmpty
            })
        #expect(
            eventually { server.log.contains("the history has a gap") && server.log.contains("the history continues") })
        #expect(!server.log.contains("writes are rejected"))
    }

    @Test("The history gives up the space that a backup needs")
    func historyMakesRoomForBackup() throws {
        let testDir = try TestDirectory()
        let disk = try SmallDisk.mount(testDir("disk"), megabytes: 200)
        let server = try Server(disk.path + "/data", flags: ["--v2-max-events", "1", "--history-max-bytes", "5000000"])
        let history = HistoryFiles(of: server)
        for number in 0..<30 {
            try #require(
                try server.client().putWithoutEcho("/\(number)", String(repeating: value, count: 10)).isSuccess)
            try #require(eventually { history.contains("/\(number)") })
        }
        // A restart leaves no WAL whose truncation could provide the space.
        try server.stop()
        try server.restart()
        try #require(history.bytes > 3 << 20)
        // The copy needs its size and 8 MiB.
        let needed = Files.size(server.directory + "/member/tree.db") + 8 << 20
        var status = statvfs()
        statvfs(disk.path, &status)
        let filler = Int(status.f_bavail * status.f_frsize) - (needed - 1 << 20)
        try Files.write([UInt8](repeating: 1, count: filler), to: disk.path + "/filler")
        let backup = try Program.etcliteutl(
            "backup", "--endpoints", "http://127.0.0.1:\(server.port)", testDir("backup.db"))
        #expect(backup.succeeded, "\(backup.text)")
    }

    @Test("Files that are corrupt, or left from replaced databases, are set aside and outlive the retention")
    func staleAndCorruptFilesAreSetAside() throws {
        let testDir = try TestDirectory()
        let server = try Server(testDir("data"))
        let history = HistoryFiles(of: server)
        try server.stop()
        try Files.copy(server.directory, to: testDir("old"))
        try server.restart()
        try #require(try server.client().put("/lost", "only in the history").isSuccess)
        try server.stop()
        let stale = try #require(history.closed.last)
        try Files.copy(history.path + "/" + stale, to: testDir("old/member/history/" + stale))
        Files.remove(server.directory)
        try Files.copy(testDir("old"), to: server.directory)
        try Files.write([UInt8](repeating: 7, count: 8192), to: history.path + "/log-0000000000000001-open1-1.db")
        try server.restart(moreFlags: ["--archive-dir", testDir("archive"), "--history-retention", "0"])
        try server.stop()
        #expect(Files.names(history.path).filter { $0.hasSuffix(".rejected") }.count == 2, "\(server.log)")
        #expect(eventually { server.log.contains("\(stale).rejected aside: it is ahead of the Raft log") })
        let timelines = HistoryFiles.timelines(in: testDir("archive"))
        #expect(timelines.count == 1 && !timelines[0].contains("only in the history"))
    }
}
