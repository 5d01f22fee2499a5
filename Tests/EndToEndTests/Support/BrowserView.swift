import Foundation
import Testing

/// A running `etcliteutl ui`.
struct BrowserView {
    let child: Child
    let port: UInt16
    let token: String
    private let testDir: TestDirectory

    init(_ source: String, _ flags: [String] = [], in testDir: TestDirectory) throws {
        let child = try Child(Program.offlineTool, ["ui", source] + flags, output: testDir("ui.log"))
        _ = eventually { child.text.contains("Ctrl-C") || child.termination != nil }
        let match = try #require(
            child.text.firstMatch(of: #/http://127\.0\.0\.1:(\d+)/([0-9a-f]{32})/\n/#), "\(child.text)")
        self.child = child
        self.testDir = testDir
        port = try #require(UInt16(match.1))
        token = String(match.2)
    }

    func request(_ path: String) throws -> HTTPClient.Response {
        try HTTPClient(port: port).request("GET", "/\(token)/\(path)")
    }

    func query(_ path: String) throws -> [String: Any] {
        let response = try request("api/" + path)
        return try #require(
            try? JSONSerialization.jsonObject(with: Data(response.body)) as? [String: Any], "\(response.text)")
    }

    /// One field of each item of a list, from all of its pages.
    func list(_ path: String, _ field: String) throws -> [String] {
        var values = [String]()
        var from = ""
        while true {
            let page = try query(path + from)
            values += try #require(page["items"] as? [[String: Any]]).compactMap { $0[field] as? String }
            guard let next = page["next"] as? String else { return values }
            from = "&from=" + next
        }
    }

    func index(_ when: String) throws -> Int { try #require(query("resolve?when=" + when)["index"] as? Int) }

    /// The document after Chromium has run the page's script.
    func document(_ fragment: String) throws -> String {
        let flags = ["--headless", "--no-sandbox", "--disable-gpu", "--user-data-dir=" + testDir("chromium")]
        let address = "http://127.0.0.1:\(port)/\(token)/#\(fragment)"
        return try Run("chromium", flags + ["--virtual-time-budget=60000", "--dump-dom", address], seconds: 180).text
    }
}
