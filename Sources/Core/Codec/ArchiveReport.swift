/// The files that a member has recently delivered to one destination of the archive. It travels in the `StateReport`.
package struct ArchiveReport: Equatable, Sendable {
    /// A segment with the entries after `start` and up to `end`, or a base snapshot if the two are equal.
    package struct Receipt: Equatable, Sendable {
        package let timeline: UInt32
        package let start: UInt64
        package let end: UInt64

        package init(timeline: UInt32, start: UInt64, end: UInt64) {
            self.timeline = timeline
            self.start = start
            self.end = end
        }

        package var isBase: Bool { start == end }
    }

    /// A peer that is more files behind archives its own copies.
    package static let maxReceipts = 16

    /// A hash of the flags that name the destination.
    package let destination: UInt64
    /// Whether the sender is able to archive the next segment.
    package var isAvailable: Bool
    /// Oldest first.
    package var receipts: [Receipt]

    package init(destination: UInt64, isAvailable: Bool, receipts: [Receipt]) {
        self.destination = destination
        self.isAvailable = isAvailable
        self.receipts = receipts.suffix(Self.maxReceipts)
    }

    var size: Int { 10 + 24 * receipts.count }

    func encode(into writer: inout ByteWriter) {
        writer.write(destination)
        writer.write(isAvailable)
        writer.write(UInt8(receipts.count))
        for receipt in receipts {
            for word in [UInt64(receipt.timeline), receipt.start, receipt.end] { writer.write(word) }
        }
    }

    static func decode(from reader: inout ByteReader) -> ArchiveReport? {
        guard let destination = reader.readWord(), let isAvailable = reader.readBool(),
            let count = reader.readByte(), Int(count) <= maxReceipts
        else { return nil }
        var receipts: [Receipt] = []
        for _ in 0..<count {
            guard let timeline = reader.readWord().flatMap({ UInt32(exactly: $0) }), let start = reader.readWord(),
                let end = reader.readWord(), start <= end
            else { return nil }
            receipts.append(Receipt(timeline: timeline, start: start, end: end))
        }
        return ArchiveReport(destination: destination, isAvailable: isAvailable, receipts: receipts)
    }
}
