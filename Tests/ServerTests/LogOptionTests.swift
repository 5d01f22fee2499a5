import Foundation
import Testing

@testable import Server

@Suite("Logging options and outputs")
struct LogOptionTests {
    @Test("A logging flag of etcd 3.5 selects JSON, unless the format or the logger is named")
    func loggingFlagsSelectJSON() {
        let cases: [([String], LogFormat)] = [
            ([], .text), (["--log-level=INFO"], .json), (["--log-outputs=etcd.log"], .json), (["--logger=zap"], .json),
            (["--log-level=info", "--logger=capnslog"], .text), (["--logger=zap", "--log-format=console"], .console),
            (["--log-level=info", "--log-format=text"], .text),
        ]
        for (flags, format) in cases {
            let result = LaunchResult(flags)
            #expect(result.code == nil && result.configuration.logFormat == format, "\(flags)")
        }
    }

    @Test("Levels in any case, relative files and the journal are accepted")
    func levelsAndOutputsAreParsed() {
        let configuration = LaunchResult([
            "--log-level=Warning", "--log-outputs=etcd.log,/dev/stdout,stdout,systemd/journal",
        ])
        .configuration
        #expect(
            configuration.logLevel == .warning
                && configuration.logOutputs == [.file("etcd.log"), .standardOutput, .journal])
    }

    @Test("Rotation has etcd's defaults, and a bad setting fails the start")
    func rotationSettingsAreParsed() {
        func launch(_ json: String) -> LaunchResult {
            LaunchResult(["--enable-log-rotation", "--log-outputs=a.log", "--log-rotation-config-json=" + json])
        }
        #expect(launch(#"{"maxsize":0,"other":1}"#).configuration.logRotation == LogRotation())
        #expect(
            launch(#"{"MaxSize":2,"maxage":3,"maxbackups":4,"localtime":true,"compress":true}"#).configuration
                .logRotation
                == LogRotation(maxBytes: 2 << 20, maxDays: 3, maxBackups: 4, usesLocalTime: true, compresses: true))
        #expect(launch(#"{"maxsize":9223372036854775807}"#).code == nil)
        for json in ["{", "[]", #"{"maxsize":"1"}"#, #"{"maxage":1.5}"#, #"{"compress":1}"#] {
            #expect(launch(json).stderr.contains("log rotation config"), "\(json)")
        }
        #expect(LaunchResult(["--enable-log-rotation"]).stderr.contains("needs a file to rotate"))
    }

    @Test("Rotated files are named by their time and removed by age, and an interrupted compression is repeated")
    func backupsAreNamedAndExpired() throws {
        let directory = NSTemporaryDirectory() + "/log-backups-\(UUID().uuidString)/"
        try FileManager.default.createDirectory(atPath: directory, withIntermediateDirectories: true)
        defer { try? FileManager.default.removeItem(atPath: directory) }
        let backups = LogBackups(of: directory + "etcd.log", LogRotation(maxDays: 2, compresses: true))
        let now: Int64 = 1_795_248_453_199_688_000
        let day: Int64 = 86_400_000_000_000
        #expect(backups.newPath(at: now) == directory + "etcd-2026-11-21T08-07-33.199.log")
        let recent = backups.newPath(at: now - day)
        for path in [recent, recent + ".gz", backups.newPath(at: now - 3 * day) + ".gz"] {
            try Data([7]).write(to: URL(fileURLWithPath: path))
        }
        #expect(backups.newPath(at: now - day) != recent)
        backups.cleanUp(at: now)
        #expect(
            try FileManager.default.contentsOfDirectory(atPath: directory) == ["etcd-2026-11-20T08-07-33.199.log.gz"])
        #expect(FileManager.default.contents(atPath: recent + ".gz")?.starts(with: [0x1f, 0x8b]) == true)
    }

    @Test("The journal gets one datagram for a line, with its priority")
    func journalGetsDatagrams() throws {
        let path = "/tmp/journal-\(UUID().uuidString)"
        #expect(Journal.connect(path: path) == nil)
        var address = sockaddr_un()
        address.sun_family = sa_family_t(AF_UNIX)
        withUnsafeMutableBytes(of: &address.sun_path) { $0.copyBytes(from: path.utf8) }
        let journal = socket(AF_UNIX, Int32(SOCK_DGRAM.rawValue), 0)
        defer { _ = (close(journal), unlink(path)) }
        let bound = withUnsafePointer(to: &address) {
            $0.withMemoryRebound(to: sockaddr.self, capacity: 1) {
                bind(journal, $0, socklen_t(MemoryLayout<sockaddr_un>.size))
            }
        }
        try #require(bound == 0)
        let writer = LineWriter(descriptor: try #require(Journal.connect(path: path))) { _ in [] }
        writer.write(Journal.datagram(Array("{}\n".utf8), level: .warning))
        var buffer = [UInt8](repeating: 0, count: 1000)
        let count = recv(journal, &buffer, buffer.count, 0)
        let text = String(decoding: buffer.prefix(max(0, count)), as: UTF8.self)
        #expect(text.hasPrefix("PRIORITY=4\nSYSLOG_IDENTIFIER=") && text.hasSuffix("\nMESSAGE={}\n"))
    }
}
