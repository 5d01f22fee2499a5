import Testing

@testable import Replication

@Suite("Queue")
struct QueueTests {
    private final class Item: Sendable {}

    @Test("A removed element is released while others remain")
    func removedElementIsReleased() {
        var queue = Queue<Item>()
        weak var first: Item?
        do {
            let item = Item()
            first = item
            queue.append(item)
        }
        queue.append(Item())
        #expect(first != nil)
        queue.removeFirst()
        #expect(first == nil && queue.count == 1)
    }

    @Test("The order is first in, first out, with prepended elements first")
    func orderIsFIFOWithPrependedElementsFirst() {
        var queue = Queue<Int>()
        queue.append(contentsOf: 1...10_000)
        queue.removeFirst(9_998)
        queue.prepend([5, 6])
        #expect(Array(queue.all) == [5, 6, 9_999, 10_000])
        queue[0] = 7
        queue.removeLast(1)
        #expect(queue.first == 7 && queue[2] == 9_999 && queue.count == 3)
        queue.removeFirst(3)
        #expect(queue.isEmpty && queue.first == nil)
        queue.append(1)
        #expect(Array(queue.all) == [1])
    }
}
