/// A connection that can be stored in a `ConnectionList`.
protocol ConnectionListElement: AnyObject {
    /// The index in the list. Only the list sets it.
    var position: Int { get set }
    /// The insertion order. Only the list sets it.
    var sequenceNumber: UInt64 { get set }
    /// The `Listener.second` after which the connection times out; `Int.max` for no timeout.
    var deadline: Int { get }
}

/// An unordered list of connections with O(1) insertion and removal.
///
/// Invariant: `all[n].position == n`.
struct ConnectionList<Connection: ConnectionListElement> {
    private(set) var all: [Connection] = []
    private var addedCount: UInt64 = 0

    var count: Int { all.count }

    /// The connection with the earliest deadline, the oldest one on a tie. O(n).
    var nextToExpire: Connection? { all.min { ($0.deadline, $0.sequenceNumber) < ($1.deadline, $1.sequenceNumber) } }

    mutating func add(_ connection: Connection) {
        (connection.position, connection.sequenceNumber) = (all.count, addedCount)
        addedCount &+= 1
        all.append(connection)
    }

    /// Does nothing if the connection is no longer in the list.
    mutating func remove(_ connection: Connection) {
        let position = connection.position
        guard all.indices.contains(position), all[position] === connection, let last = all.popLast() else { return }
        if last !== connection {
            last.position = position
            all[position] = last
        }
    }
}
