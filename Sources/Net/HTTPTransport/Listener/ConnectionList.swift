import NIOCore

/// A connection that a full port may close to admit a new one.
package protocol EvictableConnection: AnyObject {
    /// Nil while a request is in progress, and once the client has proved an identity. Such a connection is never
    /// evicted.
    var idleSince: NIODeadline? { get }
}

/// A connection that can be stored in a `ConnectionList`.
protocol ConnectionListElement: EvictableConnection {
    /// The index in the list. Only the list sets it.
    var position: Int { get set }
}

/// An unordered list of connections with O(1) insertion and removal.
///
/// Invariant: `all[n].position == n`.
struct ConnectionList<Connection: ConnectionListElement> {
    private(set) var all: [Connection] = []

    var count: Int { all.count }

    /// The connection that has been idle for the longest time. O(n).
    var oldestIdle: Connection? {
        var oldest: (connection: Connection?, since: NIODeadline) = (nil, .distantFuture)
        for connection in all {
            if let since = connection.idleSince, since < oldest.since { oldest = (connection, since) }
        }
        return oldest.connection
    }

    mutating func add(_ connection: Connection) {
        connection.position = all.count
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
