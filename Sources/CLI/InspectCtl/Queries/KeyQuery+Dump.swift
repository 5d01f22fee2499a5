import GoCompat
import History
import Kubernetes
import OperatorText
import Presentation
import ProcessSupport
import StorageFiles

extension KeyQuery {
    private static let bufferBytes: Int = 256 << 10
    private static let lineEnd: [UInt8] = Array("}\n".utf8)

    /// Writes the keys of one revision. See docs/dump.md.
    ///
    /// - Parameters:
    ///   - path: A new SQLite file, which gets the keys instead of `write`.
    ///   - write: Writes to standard output.
    ///   - select: Reads the arguments, which may fail the dump too.
    package static func dump(
        into path: String?, write: ([UInt8]) -> Void, select: () throws -> (query: KeyQuery, moment: Moment?)
    ) async throws {
        var isMidLine: Bool = false
        do {
            let (query, moment) = try select()
            try await query.dumpKeys(at: moment, into: path) { text in
                isMidLine = text.last != lineEnd.last
                write(text)
            }
        } catch {
            // In a pipe, only the status of `load` counts.
            if path == nil { write((isMidLine ? lineEnd : []) + DumpLine.failure) }
            throw error
        }
    }

    private func dumpKeys(at moment: Moment?, into path: String?, write: ([UInt8]) -> Void) async throws {
        let export: ObjectTable? = try path.map(ObjectTable.keys)
        let listing: any KeyListing = try await source.listing(
            of: name.keys(in: [(source, .keys(at: moment))], isStrict: true), at: moment)
        guard moment != nil || !source.traits.mayLag else {
            throw StorageError.rejected(
                "the dump could lack acknowledged writes; dump the running cluster, or add --at now to accept what this member has"
            )
        }
        let space: KeySpace = listing.keys.space
        let total: UInt64? = ProgressPrinter.isShown ? listing.estimatedCount : nil
        var count: UInt64 = 0
        var bytes: UInt64 = 0
        var hasSecret: Bool = false
        var text: [UInt8] = []
        while let page = try await listing.nextPage() {
            for (key, state) in page.found {
                if !hasSecret, Self.isSecret(state.value, of: key) {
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
                    // If the command is killed, its output ends in a line that `load` rejects.
                    text.removeLast(Self.lineEnd.count)
                    write(text)
                    text.replaceSubrange(text.indices, with: Self.lineEnd)
                }
                count += 1
                bytes += UInt64(key.count + state.value.count)
                ProgressPrinter.reportKeys("dumping keys", count, of: total, bytes: bytes)
            }
        }
        try await listing.requireUnfiltered()
        if !text.isEmpty { write(text) }
        if let export, let path {
            try export.finish(errorLine)
            let summary: JSONValue = [
                "file": path, "api": space.name, "keys": count, "revision": listing.revision,
                "undecoded": export.undecodedCount,
            ]
            let counter: String = space == .v3 ? "revision" : "v2 index"
            line(
                isJSON
                    ? summary.line : "Wrote \(counted(Int(count), "key")) of \(counter) \(listing.revision) to \(path)."
            )
        }
        if count == 0 { noteEmptyResult("No keys.", in: space) }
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
    private static func isSecret(_ value: [UInt8], of key: [UInt8]) -> Bool {
        if StoredValue.mayBeSecret(value, at: key) { return true }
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
