import Foundation
import GoCompat
import Logging
import Testing

@testable import Server

@Suite("JSON log lines")
struct JSONLogTests {
    private func line(_ text: String, _ fields: KeyValuePairs<String, any ZapValue> = [:], in format: LogFormat = .json)
        -> String
    {
        let bytes = format.bytes(
            level: .warning, label: "etcdserver", ZapEntry(text, fields), caller: "a.swift:1",
            time: 1_795_248_453_000_088_000)
        return String(decoding: bytes, as: UTF8.self)
    }

    @Test("A line has etcd's field names, the time in UTC, and then the typed fields in their order")
    func lineHasEtcdFieldsThenItsOwn() {
        let fields: KeyValuePairs<String, any ZapValue> = [
            "took": Duration.milliseconds(5), "size": 3, "ok": true, "urls": ["a", "b"],
        ]
        let members = #""took":"5ms","size":3,"ok":true,"urls":["a","b"]"#
        #expect(
            line("slow", fields)
                == #"{"level":"warn","ts":"2026-11-21T08:07:33.000088Z","logger":"etcdserver","caller":"a.swift:1","msg":"slow",\#(members)}\#n"#
        )
        #expect(
            line("a\nb", fields, in: .console)
                == "2026-11-21T08:07:33.000088Z\twarn\tetcdserver\ta.swift:1\ta\\x0ab\t{\(members)}\n")
    }

    @Test(
        "Any text yields one valid JSON object",
        arguments: ["a\"b\\c", "new\nline\u{0}\u{1f}\t\u{7f}", "é漢🎉", "{\"level\":\"x\"}"])
    func anyTextYieldsOneValidObject(text: String) throws {
        let line = line(text)
        #expect(line.split(separator: "\n").count == 1 && line.hasSuffix("}\n"))
        let object = try JSONDecoder().decode([String: String].self, from: Data(line.utf8))
        #expect(object["msg"] == text && object["level"] == "warn")
    }

    @Test("Lines logged before the logger exists use the format set by flag, variable or file")
    func startupErrorsUseConfiguredFormat() throws {
        let file = HostEnvironment.memory(files: ["/c.yml": "log-format: json\nheartbeat-interval: 0\n"])
        for outcome in [
            LaunchResult(["--log-format=json", "--heartbeat-interval=0"]),
            LaunchResult(["--heartbeat-interval=0"], environment: ["ETCD_LOGGER": "zap"]),
            LaunchResult(["--config-file=/c.yml"], hostEnvironment: file),
        ] {
            #expect(outcome.code == 1)
            let lines = outcome.stderr.split(separator: "\n").map {
                try? JSONDecoder().decode([String: String].self, from: Data($0.utf8))
            }
            #expect(lines.allSatisfy { $0 != nil }, "\(outcome.stderr)")
            #expect(lines.last??["msg"]?.hasPrefix("error verifying flags, --heartbeat-interval must be >0") == true)
        }
        #expect(LaunchResult(["--log-format=nosuch"]).code == 2)
    }

    @Test("A long text is truncated and the line stays valid JSON, even inside a character")
    func longTextIsTruncatedToValidJSON() throws {
        let line = line(String(repeating: "漢", count: 20_000))
        let object = try JSONDecoder().decode([String: String].self, from: Data(line.utf8))
        #expect(object["msg"]?.hasSuffix("... (60000 bytes)") == true)
        #expect(line.utf8.count < 17_000)
    }
}
