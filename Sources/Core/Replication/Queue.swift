import DequeModule

/// A FIFO queue that releases removed elements immediately, because payloads can be large.
struct Queue<Element: Sendable>: Sendable {
    private var elements = Deque<Element>()
    /// The highest count since the queue was last empty.
    private var peakCount = 0

    /// Storage for more elements than this is freed when the queue becomes empty.
    private static var maxRetainedCapacity: Int { 4096 }

    var count: Int { elements.count }
    var isEmpty: Bool { elements.isEmpty }
    var first: Element? { elements.first }

    /// All elements, oldest first.
    var all: Deque<Element> { elements }

    /// Offset 0 is the front of the queue.
    subscript(offset: Int) -> Element {
        get { elements[offset] }
        set { elements[offset] = newValue }
    }

    mutating func append(_ element: Element) { elements.append(element) }

    mutating func append(contentsOf more: some Sequence<Element>) { elements.append(contentsOf: more) }

    mutating func prepend(_ older: [Element]) { elements.prepend(contentsOf: older) }

    mutating func removeFirst(_ count: Int = 1) {
        peakCount = max(peakCount, elements.count)
        elements.removeFirst(count)
        guard elements.isEmpty else { return }
        if peakCount > Self.maxRetainedCapacity { elements = Deque() }
        peakCount = 0
    }

    mutating func removeLast(_ count: Int) { elements.removeLast(count) }

    mutating func removeAll() {
        elements = Deque()
        peakCount = 0
    }
}
