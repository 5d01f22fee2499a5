import Foundation
import Testing

/// The segments and base snapshots of one directory: a member's history, or a timeline of an archive.
struct HistoryFiles {
    let path: String

    init(_ path: String) { self.path = path }
    init(of server: Server) { path = server.directory + "/member/history" }

    static func timelines(in archive: String) -> [HistoryFiles] {
        Files.names(archive).filter { !$0.contains(".") }.map { HistoryFiles(archive + "/" + $0) }
    }

    private var names: [String] { Files.names(path) }
    var closed: [String] {
        names.filter { $0.hasPrefix("log-") && $0.contains(/\.db(\.zst)?$/) && !$0.contains("open") }
    }
    var open: [String] { names.filter { $0.contains("open") && $0.hasSuffix(".db") } }
    var bases: [String] { names.filter { $0.hasPrefix("base-") && $0.contains(/\.db(\.zst)?$/) } }
    var bytes: Int { names.reduce(0) { $0 + Files.size(path + "/" + $1) } }
    /// The size that the budget limits. It leaves out the journal of the open segment, and the list of shortages.
    var recordedBytes: Int { (closed + open + bases).reduce(0) { $0 + Files.size(path + "/" + $1) } }
    var listing: Comment { "\(names.map { ($0, Files.size(path + "/" + $0)) })" }

    /// Decompresses as an operator would.
    func contents(of name: String) -> Data? {
        guard name.hasSuffix(".zst") else { return FileManager.default.contents(atPath: path + "/" + name) }
        let plain = NSTemporaryDirectory() + "/" + UUID().uuidString
        defer { Files.remove(plain) }
        let run = try? Run("zstd", ["-d", path + "/" + name, "-o", plain])
        #expect(run?.succeeded == true, "\(run?.text ?? "zstd is not installed")")
        return FileManager.default.contents(atPath: plain)
    }

    /// Whether the bytes of any file contain the text.
    func contains(_ text: String) -> Bool {
        // A running server renames a segment when it closes it, so a miss counts only if the listing has not changed
        // meanwhile.
        while true {
            let listed = names
            let isFound = listed.contains {
                contents(of: $0)?.range(of: Data(text.utf8)) != nil
            }
            if isFound || listed == names { return isFound }
        }
    }

    /// Restores an archive to its end, and starts a server on the result.
    static func restore(_ archive: String, into directory: String, flags: [String] = []) throws -> Server {
        let run = try Program.etcliteutl("restore", "--archive", archive, "--data-dir", directory)
        try #require(run.succeeded, "\(run.text)")
        return try Server(directory, flags: flags)
    }
}

extension HTTPClient {
    /// The value of a metric, named with its labels.
    func metric(_ name: String) throws -> Double? {
        let line = try request("GET", "/metrics").text.split(separator: "\n").first { $0.hasPrefix(name + " ") }
        return line.flatMap { Double($0.dropFirst(name.count + 1)) }
    }

    /// Waits until everything that the member has applied can be restored from a destination, `dir` or `command`.
    func awaitArchived(_ destination: String = "dir", sourceLocation: SourceLocation = #_sourceLocation) throws {
        let applied = try #require(try metric("etcd_server_proposals_applied_total"), sourceLocation: sourceLocation)
        func archive(_ name: String) throws -> Double? {
            try metric("etclite_archive_\(name){destination=\"\(destination)\"}")
        }
        let isArchived = try eventually(pause: 0.2) {
            try archive("newest_index") ?? 0 >= applied && archive("restorable") == 1
        }
        try #require(isArchived, "index \(applied) was not archived", sourceLocation: sourceLocation)
    }
}
