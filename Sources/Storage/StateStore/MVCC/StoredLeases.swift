import Codec
import MVCC
import SQLite

/// The leases of a state database, with their order-independent checksums, which are updated with each change.
package struct StoredLeases: Sendable {
    private(set) var table = LeaseTable()
    /// Covers the IDs and TTLs. Members compare it.
    private(set) var grantsSum: UInt64 = 0
    private var deadlinesSum: UInt64 = 0

    /// The leases' contribution to `StateChecksum`.
    var checksum: UInt64 { grantsSum &+ deadlinesSum &+ UInt64(bitPattern: table.clock) }

    init() {}

    /// Reads both tables once, in order. Call it within a read transaction.
    init(_ connection: Connection) throws(StorageError) {
        table = LeaseTable(clock: try connection.integer("SELECT lease_clock FROM state") ?? 0)
        let deadlines = try connection.prepare("SELECT lease, deadline FROM lease_checkpoints ORDER BY lease")
        var sum: UInt64 = 0
        // A row without a lease counts too, so that the checksum shows it.
        func nextDeadline() throws(StorageError) -> (id: Int64, deadline: Int64)? {
            guard try deadlines.step() else { return nil }
            let row = (deadlines.integer(0), deadlines.integer(1))
            sum &+= Self.sum(row.0, row.1) << 32
            return row
        }
        var next = try nextDeadline()
        let rows = try connection.prepare("SELECT id, ttl FROM leases ORDER BY id")
        while try rows.step() {
            let id = rows.integer(0)
            var lease = LeaseTable.Lease(seconds: rows.integer(1))
            while let row = next, row.id <= id {
                if row.id == id { lease.deadline = row.deadline }
                next = try nextDeadline()
            }
            table[id] = lease
            grantsSum &+= Self.sum(id, lease.seconds)
        }
        while next != nil { next = try nextDeadline() }
        deadlinesSum = sum
    }

    /// Nil revokes the lease, with its checkpoint.
    mutating func set(_ id: Int64, seconds: Int64?) {
        let old = table[id]
        if let old {
            grantsSum &-= Self.sum(id, old.seconds)
            if seconds == nil { deadlinesSum &-= Self.sum(id, deadline: old.deadline) }
        }
        if let seconds { grantsSum &+= Self.sum(id, seconds) }
        table[id] = seconds.map { LeaseTable.Lease(seconds: $0, deadline: old?.deadline ?? LeaseCheckpoint.reset) }
    }

    /// - Precondition: The change names only existing leases.
    mutating func apply(_ change: LeaseCheckpoint) {
        for (id, deadline) in change.deadlines {
            deadlinesSum &+=
                Self.sum(id, deadline: deadline) &- Self.sum(id, deadline: table[id]?.deadline ?? LeaseCheckpoint.reset)
        }
        table.apply(change)
    }

    private static func sum(_ id: Int64, deadline: Int64) -> UInt64 {
        deadline == LeaseCheckpoint.reset ? 0 : sum(id, deadline) << 32
    }

    private static func sum(_ id: Int64, _ value: Int64) -> UInt64 {
        var crc = CRC32C()
        withUnsafeBytes(of: (id.littleEndian, value.littleEndian)) { crc.update($0) }
        return UInt64(crc.value)
    }
}
