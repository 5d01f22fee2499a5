import Background
import NIOConcurrencyHelpers
import Synchronization

/// The part of the client memory budget that all event loops share: their totals, and the queues for reservations.
package final class MemoryPool: Sendable {
    struct Usage: Sendable {
        var usedBytes = 0
        /// Calls and watches.
        var stateBytes = 0
        /// Everything that connections without credentials hold.
        var anonymousBytes = 0
        /// The part of it that they do not need to log in.
        var excessBytes = 0
    }

    /// A request to enlarge a reservation to `bytes`.
    struct Claim: Sendable {
        let id: ObjectIdentifier
        let address: [UInt8]
        let bytes: Int
        /// Called on any thread.
        let onGrant: @Sendable () -> Void
    }

    /// The reservations for one purpose.
    private struct Share {
        var granted: [ObjectIdentifier: Int] = [:]
        var grantedBytes = 0
        /// The number of granted reservations of each host that has any.
        var holders: [ClientQueue<Claim>.Host: Int] = [:]
        /// Claims of reservations that already hold memory. They come first, because finishing them frees it.
        var growing: [Claim] = []
        var waiting = ClientQueue<Claim>()
        var tickets: [ObjectIdentifier: UInt64] = [:]
        /// The one reservation that may exceed the share. Otherwise those that grow could wait for each other forever.
        var overdrawing: ObjectIdentifier?
        /// The granted reservations whose clients may take any time, with their sizes. No claim waits for these alone.
        var slow: [ObjectIdentifier: Int] = [:]

        /// Returns the claims that are granted now.
        ///
        /// - Parameter host: If it holds nothing, it may exceed the share once, so that the slow readers of others cannot block it.
        mutating func admit(maxBytes: Int, for host: ClientQueue<Claim>.Host) -> [Claim] {
            var admitted: [Claim] = []
            // However large a claim is, it leaves a part of the share to others.
            func addedBytes(_ claim: Claim) -> Int { max(0, min(claim.bytes, maxBytes / 4 * 3) - granted[claim.id, default: 0]) }
            func grant(_ claim: Claim) {
                let bytes = addedBytes(claim)
                if tickets.removeValue(forKey: claim.id) != nil {
                    holders[ClientQueue<Claim>.host(of: claim.address), default: 0] += 1
                }
                granted[claim.id, default: 0] += bytes
                grantedBytes += bytes
                admitted.append(claim)
            }
            while let claim = growing.first ?? waiting.first {
                if grantedBytes + addedBytes(claim) > maxBytes, overdrawing != claim.id, granted.count > slow.count {
                    guard !growing.isEmpty, overdrawing == nil else { break }
                    overdrawing = claim.id
                }
                if growing.isEmpty { _ = waiting.popFirst() } else { growing.removeFirst() }
                grant(claim)
            }
            // With many holders, memory is soon freed, and newcomers would overtake the queue for ever.
            if holders.count < 4, holders[host] == nil, grantedBytes <= maxBytes / 4 * 5, let claim = waiting.popFirst(of: host) {
                grant(claim)
            }
            return admitted
        }
    }

    let maxBytes: Int
    /// The sum of the reported `Usage.usedBytes`, which each request reads.
    let usedBytes = Atomic(0)
    /// Whether authentication is on.
    let expectsCredentials = Atomic(false)
    private let loops = NIOLockedValueBox<[ObjectIdentifier: (usage: Usage, wake: @Sendable () -> Void)]>([:])
    private let shares = NIOLockedValueBox(MemoryReservation.Purpose.allCases.map { _ in Share() })

    package init(maxBytes: Int) { self.maxBytes = maxBytes }

    // MARK: Totals

    var usages: [Usage] { loops.withLockedValue { $0.values.map(\.usage) } }

    /// - Parameter wake: Makes the loop look for connections to close. Called on any thread.
    func report(_ usage: Usage, of id: ObjectIdentifier, wake: @escaping @Sendable () -> Void) {
        let previous = loops.withLockedValue { $0.updateValue((usage, wake), forKey: id)?.usage }
        usedBytes.add(usage.usedBytes - (previous?.usedBytes ?? 0), ordering: .relaxed)
    }

    func wakeLoops() { for wake in loops.withLockedValue({ $0.values.map(\.wake) }) { wake() } }

    // MARK: Reservations

    /// - Parameter purpose: Nil for any.
    func hasWaiters(for purpose: MemoryReservation.Purpose? = nil) -> Bool {
        shares.withLockedValue { all in
            (purpose.map { [all[$0.rawValue]] } ?? all).contains { !$0.growing.isEmpty || $0.waiting.count > 0 }
        }
    }

    /// Returns true if the claim is granted at once; `onGrant` is then not called.
    func submit(_ claim: Claim, for purpose: MemoryReservation.Purpose) -> Bool {
        update(purpose, for: claim.id, of: ClientQueue<Claim>.host(of: claim.address)) { share, _ in
            if share.granted[claim.id] == nil {
                share.tickets[claim.id] = share.waiting.append(claim, from: claim.address)
            } else {
                share.growing.insert(claim, at: share.overdrawing == claim.id ? 0 : share.growing.count)
            }
        }
    }

    /// Frees a reservation's memory and withdraws its claim.
    func release(_ id: ObjectIdentifier, for purpose: MemoryReservation.Purpose, from address: [UInt8]) {
        let host = ClientQueue<Claim>.host(of: address)
        _ = update(purpose, for: id, of: host) { share, _ in
            if share.granted[id] != nil { share.holders[host] = share.holders[host].flatMap { $0 > 1 ? $0 - 1 : nil } }
            if let ticket = share.tickets.removeValue(forKey: id) { _ = share.waiting.remove(ticket) }
            share.growing.removeAll { $0.id == id }
            share.grantedBytes -= share.granted.removeValue(forKey: id) ?? 0
            share.slow[id] = nil
            if share.overdrawing == id { share.overdrawing = nil }
        }
    }

    /// Returns whether a slow client may keep its reservation. The first one always may, and further ones up to half of the share.
    func admitSlow(_ id: ObjectIdentifier, for purpose: MemoryReservation.Purpose, from address: [UInt8]) -> Bool {
        _ = update(purpose, for: id, of: ClientQueue<Claim>.host(of: address)) { share, maxBytes in
            guard share.slow[id] == nil, let bytes = share.granted[id] else { return }
            guard share.slow.isEmpty || share.slow.values.reduce(bytes, +) <= maxBytes / 2 else { return }
            share.slow[id] = bytes
            if share.overdrawing == id { share.overdrawing = nil }
        }
        return shares.withLockedValue { $0[purpose.rawValue].slow[id] != nil }
    }

    /// Changes a share and grants what fits then. Returns whether that includes the claim of `id`.
    private func update(
        _ purpose: MemoryReservation.Purpose, for id: ObjectIdentifier, of host: ClientQueue<Claim>.Host,
        _ change: (inout Share, _ maxBytes: Int) -> Void
    ) -> Bool {
        let freeBytes = max(maxBytes / 4, usages.reduce(maxBytes) { $0 - $1.stateBytes })
        let admitted = shares.withLockedValue { all in
            change(&all[purpose.rawValue], purpose.share(of: freeBytes))
            return all[purpose.rawValue].admit(maxBytes: purpose.share(of: freeBytes), for: host)
        }
        for claim in admitted where claim.id != id { claim.onGrant() }
        return admitted.contains { $0.id == id }
    }
}
