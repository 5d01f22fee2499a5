import DequeModule

/// A queue in which callers take turns (round robin). The elements of one caller keep their order.
///
/// However much one caller appends, the oldest element of another waits for at most one of its elements. The queue has
/// no limit: an element stands for a request whose memory is counted elsewhere, and is removed when that request is
/// cancelled. All operations but `removeAll` take amortised constant time.
///
/// Inlinable, because an unspecialised operation takes tens of thousands of instructions.
@usableFromInline
package struct FairQueue<Caller: Hashable, Element> {
    /// Identifies an element of one queue, for `remove`.
    @usableFromInline
    package struct Ticket: Hashable, Sendable {
        @usableFromInline let number: UInt64

        @inlinable init(number: UInt64) { self.number = number }

        @inlinable package static func == (left: Ticket, right: Ticket) -> Bool { left.number == right.number }
        @inlinable package func hash(into hasher: inout Hasher) { hasher.combine(number) }
    }

    @usableFromInline var elements: [Ticket: Element] = [:]
    /// The callers that have tickets, in the order of their turns.
    @usableFromInline var turns = Deque<Caller>()
    /// Also holds stale tickets, whose elements were removed, but never as the next to be served.
    @usableFromInline var tickets: [Caller: Deque<Ticket>] = [:]
    @usableFromInline var staleCount = 0
    @usableFromInline var lastNumber: UInt64 = 0

    @inlinable package init() {}

    @inlinable package var count: Int { elements.count }
    @inlinable package var isEmpty: Bool { elements.isEmpty }

    /// The element that `popFirst` would return. `append` does not replace it.
    @inlinable package var first: Element? { firstTicket.flatMap { elements[$0] } }

    @discardableResult
    @inlinable package mutating func append(_ element: Element, from caller: Caller) -> Ticket {
        lastNumber += 1
        let ticket = Ticket(number: lastNumber)
        elements[ticket] = element
        if tickets[caller] == nil { turns.append(caller) }
        tickets[caller, default: []].append(ticket)
        return ticket
    }

    /// Removes the oldest element of the caller whose turn it is, and ends that turn.
    @inlinable package mutating func popFirst() -> Element? {
        guard let ticket = firstTicket else { return nil }
        if dropFirstTicket() { turns.append(turns.removeFirst()) }
        defer { dropStaleTickets() }
        return elements.removeValue(forKey: ticket)
    }

    /// Returns nil if the element has already left the queue.
    @discardableResult
    @inlinable package mutating func remove(_ ticket: Ticket) -> Element? {
        guard let element = elements.removeValue(forKey: ticket) else { return nil }
        staleCount += 1
        dropStaleTickets()
        return element
    }

    /// Returns the removed elements, caller by caller.
    @discardableResult
    @inlinable package mutating func removeAll(where isRemoved: (Element) -> Bool = { _ in true }) -> [Element] {
        turns.flatMap { tickets[$0] ?? [] }.filter { elements[$0].map(isRemoved) ?? false }.compactMap { remove($0) }
    }

    @inlinable var firstTicket: Ticket? { turns.first.flatMap { tickets[$0]?.first } }

    /// Returns whether its caller has more tickets.
    @inlinable mutating func dropFirstTicket() -> Bool {
        tickets[turns[0]]?.removeFirst()
        if firstTicket != nil { return true }
        tickets[turns.removeFirst()] = nil
        return false
    }

    @inlinable mutating func dropStaleTickets() {
        while let ticket = firstTicket, elements[ticket] == nil {
            _ = dropFirstTicket()
            staleCount -= 1
        }
        // Otherwise a caller that appends and cancels while the queue stands still would make it grow without bound.
        guard staleCount > elements.count else { return }
        for caller in turns {
            let live = tickets[caller, default: []].filter { elements[$0] != nil }
            tickets[caller] = live.isEmpty ? nil : live
        }
        turns = turns.filter { tickets[$0] != nil }
        staleCount = 0
    }
}

extension FairQueue: Sendable where Caller: Sendable, Element: Sendable {}
