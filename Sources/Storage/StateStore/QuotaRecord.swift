import Glibc
import Members
import SQLite
import StorageFiles

/// The cap of the default quota under which a store has grown, and whether it is exempt from it.
///
/// It is kept in `tree.db`, so every copy of the file has it. See
/// docs/architecture/quota.md#exempt-stores.
package struct QuotaRecord: Equatable, Sendable {
    /// A size on a logarithmic scale of 15 bits, so that two fit in the 32 bits that format 1 has for them. One step is 0.14 %.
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

    /// Decodes the stored field, whose sign is the exemption. Fails if it holds no record, or if the store has
    /// outgrown it.
    init?(field: Int64, bytes: Int) {
        guard (1..<1 << (2 * Size.bits)).contains(abs(field)) else { return nil }
        let (cap, size) = abs(field).quotientAndRemainder(dividingBy: 1 << Size.bits)
        guard field < 0 || !Size(bytes: bytes).exceeds(Size(steps: size)) else { return nil }
        self.cap = Size(steps: cap)
        isExempt = field < 0
    }

    /// The stored field for a store of this size.
    func field(bytes: Int) -> Int64 { (isExempt ? -1 : 1) * (cap.steps << Size.bits | Size(bytes: bytes).steps) }
}

extension QuotaRecord {
    static func read(from connection: Connection) throws(StorageError) -> QuotaRecord? {
        let field: Int64? = try storedField(in: connection, format: Schema.format(of: connection))
        return QuotaRecord(field: field ?? 0, bytes: try connection.bytesInUse())
    }

    /// Runs at the end of a flush's transaction, which has dirtied the field's page already.
    func write(to connection: Connection, format: Int) throws(StorageError) {
        let field = field(bytes: try connection.bytesInUse())
        guard try Self.storedField(in: connection, format: format) != field else { return }
        try connection.execute(
            format == FormatVersion.initial
                ? "PRAGMA user_version = \(field)" : "UPDATE state SET quota_record = \(field)")
    }

    private static func storedField(in connection: Connection, format: Int) throws(StorageError) -> Int64? {
        try connection.integer(
            format == FormatVersion.initial ? "PRAGMA user_version" : "SELECT quota_record FROM state")
    }
}
