import Ctl
import GoCompat
import History
import Kubernetes
import OperatorText
import Presentation
import ProcessSupport
import Recovery

extension KeyQuery {
    private static let bufferBytes: Int = 256 << 10

    /// - Parameter space: Nil leaves the choice to the flags, and then to the source.
    func listing(of source: Source, at moment: Moment?, in space: KeySpace? = nil) async throws -> any KeyListing {
        switch source {
        case .files(let files): try files.listing(of: name, at: moment, in: space)
        case .cluster(let invocation):
            try await invocation.listing(of: name.keys(in: space ?? invocation.keySpace), at: moment)
        }
    }

    /// Writes the keys of one revision. See docs/dump.md.
    ///
    /// - Parameters:
    ///   - path: A new SQLite file, which gets the keys instead of `write`.
    ///   - write: Writes to standard output.
    package func dump(at moment: Moment?, into path: String?, write: ([UInt8]) -> Void) async throws {
        let export: TableExport? = try path.map(TableExport.keys)
        let listing: any KeyListing = try await listing(of: source, at: moment)
        let space: KeySpace = listing.keys.space
        let total: UInt64? = ProgressPrinter.isShown ? listing.estimatedCount : nil
        var count: UInt64 = 0
        var bytes: UInt64 = 0
        var hasSecret: Bool = false
        var text: [UInt8] = []
        var next: [UInt8]? = listing.keys.range.start
        while let start = next {
            let page: ListingPage = try await listing.page(from: start)
            next = page.next
            for (key, state) in page.found {
                if !hasSecret, Self.isSecret(state.value) {
                    hasSecret = true
                    errorLine("Warning: the dump has Kubernetes Secrets with their data; keep it private.")
                }
                if let export {
                    try export.append(key, state, in: space)
                } else {
                    if count == 0, space == .v2 { text = try await Self.expiringAncestors(of: listing) }
                    DumpLine.append(key, state, in: space, to: &text)
                }
                if text.count >= Self.bufferBytes {
                    write(text)
                    text.removeAll(keepingCapacity: true)
                }
                count += 1
                bytes += UInt64(key.count + state.value.count)
                ProgressPrinter.reportKeys("dumping keys", count, of: total, bytes: bytes)
            }
        }
        if !text.isEmpty { write(text) }
        if let export, let path {
            try export.finish()
            let summary: JSONValue = ["file": path, "api": space.name, "keys": count, "revision": listing.revision]
            let counter: String = space == .v3 ? "revision" : "v2 index"
            line(
                isJSON
                    ? summary.line : "Wrote \(counted(Int(count), "key")) of \(counter) \(listing.revision) to \(path)."
            )
        }
        if count == 0 { noteEmptyResult("No keys.") }
    }

    /// The lines of the directories with a TTL above the selected nodes, without which `load` would make those permanent.
    private static func expiringAncestors(of listing: any KeyListing) async throws -> [UInt8] {
        let path: [UInt8] = listing.keys.range.start
        var text: [UInt8] = []
        for end in path.indices.dropFirst() where path[end] == UInt8(ascii: "/") {
            let directory: [UInt8] = Array(path[..<end])
            guard let state = try await listing.ancestor(directory), state.expiration != nil else { continue }
            DumpLine.append(directory, state, in: .v2, to: &text)
        }
        return text
    }

    /// The search for the kind saves parsing each value that is JSON.
    private static func isSecret(_ value: [UInt8]) -> Bool {
        var rest: ArraySlice<UInt8> = value[...]
        while let initial = rest.firstIndex(of: UInt8(ascii: "S")) {
            rest = rest[initial...].dropFirst()
            if rest.first == UInt8(ascii: "e"), rest.starts(with: "ecret".utf8) {
                return ObjectMetadata(value)?.isSecret == true
            }
        }
        return false
    }
}
