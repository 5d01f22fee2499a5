import DequeModule

/// A first-in, first-out queue that may be changed by the loop that drains it.
///
/// In `while let item = queue.popFirst()` on a struct that is a property of a class, Swift 6.3's optimizer can hold the
/// access to the property for the whole loop. A body that adds to the queue then ends the process with an exclusivity
/// violation. This queue is a class, so the access begins and ends within `popFirst`, which is never inlined. Keep it
/// in a `let`.
@usableFromInline
package final class WorkQueue<Element> {
    @usableFromInline var elements = Deque<Element>()

    package init() {}

    @inlinable package var count: Int { elements.count }
    @inlinable package var isEmpty: Bool { elements.isEmpty }
    @inlinable package var first: Element? { elements.first }

    @inlinable package func append(_ element: Element) { elements.append(element) }
    @inlinable package func prepend(_ element: Element) { elements.prepend(element) }

    /// Inlinable only so that other modules can specialise it.
    @inlinable @inline(never) @discardableResult
    package func popFirst() -> Element? { elements.popFirst() }

    /// Returns the removed elements.
    @discardableResult
    package func removeAll() -> [Element] {
        let removed = Array(elements)
        elements = []
        return removed
    }

    /// - Parameter isRemoved: Must not use the queue.
    @inlinable package func removeAll(where isRemoved: (Element) -> Bool) {
        if elements.contains(where: isRemoved) { elements.removeAll(where: isRemoved) }
    }
}
