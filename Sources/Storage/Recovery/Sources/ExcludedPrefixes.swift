import History
import MVCC
import OperatorText
import StateStore
import StorageFiles

/// The prefixes of the v3 keys that a recording lacks (`etcliteutl record --exclude-prefix`).
///
/// They are stored in a v3 key, so every copy has them, even an export to etcd. See "The recorder" in
/// docs/architecture/history.md.
package struct ExcludedPrefixes: Equatable, Sendable, CustomStringConvertible {
    package static let keyName = "etclite-excluded-prefixes"
    package static let key = Array(keyName.utf8)
    private static let separator = UInt8(ascii: "\n")

    /// In byte order. None begins with another.
    package private(set) var all: [[UInt8]] = []

    /// - Parameter value: One prefix on each line.
    package init(value: [UInt8] = []) {
        for prefix in value.split(separator: Self.separator).sorted(by: { $0.lexicographicallyPrecedes($1) })
        where all.last.map({ prefix.starts(with: $0) }) != true {
            all.append(Array(prefix))
        }
    }

    package init(storedIn reader: StateReader) throws(StorageError) {
        let page = try reader.keys(of: KeySelection(.v3, KeyRange(Self.key)), withValues: true, limit: PageLimit())
        self.init(value: page.keys.first?.state?.value ?? [])
    }

    /// The warning for a backup, or for a state database without a WAL.
    package static func notices(forFile path: String) throws(StorageError) -> [String] {
        let reader = try StateReader(path: path, as: .immutable)
        defer { reader.close() }
        let excluded = try ExcludedPrefixes(storedIn: reader)
        guard !excluded.all.isEmpty else { return [] }
        return [
            "the keys that begin with \(excluded) are missing, because the recorder excluded them. In a restored cluster, "
                + "create them again, and then delete the key \(keyName)"
        ]
    }

    package var value: [UInt8] { Array(all.joined(separator: [Self.separator])) }

    package var description: String {
        all.isEmpty ? "nothing" : all.map { SafeText.escaped($0) }.joined(separator: ", ")
    }

    /// Whether the recorder leaves out a key. Without prefixes, the `Self.key` of a restored cluster is an ordinary
    /// key.
    package func contains(_ key: [UInt8]) -> Bool { all.contains { key == Self.key || key.starts(with: $0) } }

    /// Disjoint ranges of the keys that the recorder leaves out.
    package var ranges: [KeyRange] {
        let ranges = all.map { KeySelection(.v3, prefix: $0).range }
        return all.isEmpty || ranges.contains { $0.contains(Self.key) } ? ranges : ranges + [KeyRange(Self.key)]
    }
}
