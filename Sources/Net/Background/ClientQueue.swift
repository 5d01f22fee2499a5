import Primitives

/// Two levels of `FairQueue`: hosts take turns, and so do the connections of each host. A host gains nothing from more
/// connections, and one connection cannot starve the other clients behind the same address.
package struct ClientQueue<Element: Sendable>: Sendable {
    package typealias Host = ArraySlice<UInt8>
    typealias Connections = FairQueue<[UInt8], UInt64>

    private var turns = FairQueue<Host, Host>()
    private var hosts: [Host: (turn: FairQueue<Host, Host>.Ticket, numbers: Connections)] = [:]
    private var entries: [UInt64: (host: Host, ticket: Connections.Ticket, element: Element)] = [:]
    private var lastNumber: UInt64 = 0

    package init() {}

    package var count: Int { entries.count }

    /// - Parameter address: `host:port`.
    package static func host(of address: [UInt8]) -> Host {
        address[..<(address.lastIndex(of: UInt8(ascii: ":")) ?? address.count)]
    }

    /// Returns a number for `remove`.
    package mutating func append(_ element: Element, from address: [UInt8]) -> UInt64 {
        let host = Self.host(of: address)
        var queue = hosts.removeValue(forKey: host) ?? (turns.append(host, from: host), Connections())
        lastNumber += 1
        entries[lastNumber] = (host, queue.numbers.append(lastNumber, from: address), element)
        hosts[host] = queue
        return lastNumber
    }

    package mutating func popFirst() -> Element? {
        guard let host = turns.popFirst() else { return nil }
        let turn = turns.append(host, from: host)
        hosts[host]?.turn = turn
        return popFirst(of: host)
    }

    package mutating func popFirst(of host: Host) -> Element? {
        guard let number = hosts[host]?.numbers.popFirst() else { return nil }
        return remove(number)
    }

    package mutating func remove(_ number: UInt64) -> Element? {
        guard let (host, ticket, element) = entries.removeValue(forKey: number) else { return nil }
        hosts[host]?.numbers.remove(ticket)
        if hosts[host]?.numbers.isEmpty == true, let queue = hosts.removeValue(forKey: host) {
            turns.remove(queue.turn)
        }
        return element
    }
}
