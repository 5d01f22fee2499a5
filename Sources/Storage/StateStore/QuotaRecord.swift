import Glibc
import Members
import SQLite

/// The cap of the default quota under which a store has grown, and whether it is exempt from it.
///
/// It is kept in the header of `tree.db`, so every copy of the file has it. See
/// docs/architecture/quota.md#exempt-stores.
package struct QuotaRecord: Equatable, Sendable {
    /// A size on a logarithmic scale of 15 bits, so that two fit in the header's field. One step is 0.14 %.
    private struct Size: Equatable {
        static let bits: Int64 = 15
        let steps: Int64

        init(steps: Int64) { self.steps = steps }
        init(bytes: Int) { steps = Int64(log2(Double(max(2, bytes))) * 512) }

        /// Ignores 1.5 %, by which a copy of the file, or the size of an equal volume, may differ.
        func exceeds(_ other: Size) -> Bool { steps > other.steps + 11 }
    }

    package var isExempt: Bool
    private let cap: Size

    /// Whether a store is so large that the cap would soon stop its writes, or at once.
    package static func isNear(bytes: Int, capBytes: Int) -> Bool { bytes >= capBytes - capBytes / 8 }

    /// Decides about a store that a member has opened.
    ///
    /// - Parameters:
    ///   - earlier: Nil if the store has last grown without a cap.
    ///   - isRestored: Whether no member has run on it since a restore or an import.
    init(after earlier: QuotaRecord?, bytes: Int, capBytes: Int, isRestored: Bool) {
        let cap = Size(bytes: capBytes)
        let isNear = Self.isNear(bytes: bytes, capBytes: capBytes)
        self.cap = cap
        if let earlier, earlier.isExempt {
            isExempt = isNear || !cap.exceeds(earlier.cap)
        } else if isRestored {
            // Deletions and writes in flight take a store somewhat beyond its cap.
            let tolerance = earlier?.cap.exceeds(cap) == false ? capBytes / 4 : 0
            isExempt = bytes > capBytes + tolerance
        } else {
            isExempt = earlier == nil && isNear
        }
    }

    /// Decodes the header's field, whose sign is the exemption. Fails if it holds no record, or if the store has
    /// outgrown it.
    init?(field: Int64, bytes: Int) {
        guard (1..<1 << (2 * Size.bits)).contains(abs(field)) else { return nil }
        let (cap, size) = abs(field).quotientAndRemainder(dividingBy: 1 << Size.bits)
        guard field < 0 || !Size(bytes: bytes).exceeds(Size(steps: size)) else { return nil }
        self.cap = Size(steps: cap)
        isExempt = field < 0
    }

    /// The header's field for a store of this size.
    func field(bytes: Int) -> Int64 { (isExempt ? -1 : 1) * (cap.steps << Size.bits | Size(bytes: bytes).steps) }
}

extension QuotaRecord {
    static func read(from connection: Connection) throws(StorageError) -> QuotaRecord? {
        QuotaRecord(field: try connection.integer("PRAGMA user_version") ?? 0, bytes: try connection.bytesInUse())
    }

    /// Runs at the end of a flush's transaction. A change of the size has dirtied the header's page already.
    func write(to connection: Connection, format: Int) throws(StorageError) {
        // In later formats the field holds the schema number.
        guard format == FormatVersion.initial else { return }
        let field = field(bytes: try connection.bytesInUse())
        if try connection.integer("PRAGMA user_version") != field {
            try connection.execute("PRAGMA user_version = \(field)")
        }
    }
}
