import NIOConcurrencyHelpers
import NIOCore

/// Limits the operations of one kind that are in progress on all event loops. Further ones wait without blocking, their
/// clients take turns, and none is rejected.
package final class FairSemaphore: Sendable {
    /// A place in the queue, and then the right to run. Releasing the object gives up either. Confined to its event
    /// loop.
    package final class Permit {
        fileprivate var onGrant: ((Permit) -> Void)?
        fileprivate var release = {}

        package var isGranted: Bool { onGrant == nil }

        deinit { release() }
    }

    private typealias Host = ArraySlice<UInt8>
    private typealias Queue = ClientQueue<(host: Host, grant: NIOLoopBound<() -> Void>)>

    private struct State {
        var waiting = Queue()
        var granted = 0
        var grantedByHost: [Host: Int] = [:]

        mutating func count(_ change: Int, for host: Host) {
            granted += change
            let count = grantedByHost[host, default: 0] + change
            grantedByHost[host] = count == 0 ? nil : count
        }
    }

    private let limit: Int
    private let reserve: Int
    private let state = NIOLockedValueBox(State())

    /// - Parameter reserve: Further permits, each for a host that has no other. One host then cannot keep the others
    ///   waiting with operations that take long.
    package init(limit: Int, reserve: Int = 0) {
        self.limit = limit
        self.reserve = reserve
    }

    package var hasWaiters: Bool { state.withLockedValue { $0.waiting.count > 0 } }

    /// - Parameter onGrant: Called on `loop` in a later tick, unless the permit is granted at once or released first.
    package func acquire(from address: [UInt8], on loop: any EventLoop, orLater onGrant: @escaping (Permit) -> Void)
        -> Permit
    {
        let permit = Permit()
        let host = Queue.host(of: address)
        let grant: () -> Void = { [weak permit] in
            if let permit, let onGrant = permit.onGrant.take() { onGrant(permit) }
        }
        let number = state.withLockedValue { state -> UInt64? in
            guard hasRoom(for: host, in: state) else {
                return state.waiting.append((host, NIOLoopBound(grant, eventLoop: loop)), from: address)
            }
            state.count(1, for: host)
            return nil
        }
        if number != nil { permit.onGrant = onGrant }
        permit.release = { self.release(number, of: host) }
        return permit
    }

    private func hasRoom(for host: Host, in state: State) -> Bool {
        state.granted < limit + (state.grantedByHost[host] == nil ? reserve : 0)
    }

    private func release(_ number: UInt64?, of host: Host) {
        let grant = state.withLockedValue { state -> NIOLoopBound<() -> Void>? in
            if let number, state.waiting.remove(number) != nil { return nil }
            // With no permit left at all, hosts without one may be waiting too, so the turn passes on.
            let wasExhausted = state.granted == limit + reserve
            state.count(-1, for: host)
            let isForAnyHost = wasExhausted || state.granted < limit
            guard isForAnyHost || hasRoom(for: host, in: state),
                let next = isForAnyHost ? state.waiting.popFirst() : state.waiting.popFirst(of: host)
            else { return nil }
            state.count(1, for: next.host)
            return next.grant
        }
        if let grant { grant.eventLoop.execute { grant.value() } }
    }
}
