/// A store at one revision, read a piece at a time: for questions that go through more keys than others should have to wait for. Nothing can be written
/// through it.
package final class RevisionPieces<Interruption: Error>: RevisionTable {
    package typealias Failure = Interruption

    package enum Question: Sendable {
        case states(KeyRange, RangeLimit, withValues: Bool)
        case count(KeyRange)
    }

    package enum Piece: Sendable {
        case states([KeyValue])
        /// `next`: the key to go on from; nil: these are all.
        case count(Int64, next: [UInt8]?)
    }

    private let revision: Int64
    private let ask: (Question, _ revision: Int64) throws(Interruption) -> Piece

    private let piece: RangeLimit

    /// - Parameters:
    ///   - piece: what is looked at at one go.
    ///   - ask: answers each question with a piece of its kind.
    package init(
        at revision: Int64, piece: RangeLimit = RangeLimit(keys: 1000, bytes: 1 << 20),
        _ ask: @escaping (Question, _ revision: Int64) throws(Interruption) -> Piece
    ) {
        self.revision = revision
        self.piece = piece
        self.ask = ask
    }

    package func state(of key: [UInt8], at revision: Int64?, withValue: Bool) throws(Interruption) -> KeyValue? {
        try states(in: KeyRange(key), at: revision, limit: .none, withValues: withValue).first
    }

    package func states(in range: KeyRange, at revision: Int64?, limit: RangeLimit, withValues: Bool) throws(Interruption) -> [KeyValue] {
        var (range, left, found) = (range, limit, [KeyValue]())
        while !left.isUsedUp {
            let piece = RangeLimit(keys: min(left.keys, piece.keys), bytes: min(left.bytes, piece.bytes))
            guard case .states(let states) = try ask(.states(range, piece, withValues: withValues), revision ?? self.revision) else { break }
            for state in states { left.take(state) }
            found += states
            guard let last = states.last, piece.isUsedUp(by: states), range.end != .single else { break }
            range.start = last.key + [0]
        }
        return found
    }

    package func count(in range: KeyRange, at revision: Int64?) throws(Interruption) -> Int64 {
        var (range, sum) = (range, Int64(0))
        while case .count(let count, let next) = try ask(.count(range), revision ?? self.revision) {
            sum += count
            guard let next else { break }
            range.start = next
        }
        return sum
    }

    // What a reader is never asked: only the log's entries write, and they go to a table that can. Nothing from outside leads here.
    package func put(_: KeyValue, over _: KeyValue?) { preconditionFailure("a read may not write") }
    package func delete(_: KeyValue, at _: Int64) { preconditionFailure("a read may not write") }
    package func compact(to _: Int64) { preconditionFailure("a read may not write") }
    package func seconds(ofLease _: Int64) -> Int64? { nil }
    package func keys(ofLease _: Int64) -> [[UInt8]] { [] }
    package func grant(lease _: Int64, seconds _: Int64) { preconditionFailure("a read may not write") }
    package func record(_: LeaseCheckpoint) { preconditionFailure("a read may not write") }
    package func end(lease _: Int64) { preconditionFailure("a read may not write") }
}
