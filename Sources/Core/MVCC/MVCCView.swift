/// Read access to keys and their revisions.
///
/// A view validates nothing. In every method, a `revision` of nil means the latest state, including writes just made.
/// Any other revision is neither compacted nor in the future, and is never the revision being written.
package protocol MVCCView {
    /// `Never` for an in-memory table.
    associatedtype Failure: Error

    /// Whether the current step of a `ReadCursor` has had its time.
    var shouldYield: Bool { get }

    /// Returns nil if the key does not exist at `revision`. `value` is empty unless `withValue` is set.
    func state(of key: [UInt8], at revision: Int64?, withValue: Bool) throws(Failure) -> KeyValue?
    /// Visits the keys of a range that exist at `revision` in order, until `body` returns false or the view yields.
    ///
    /// - Returns: The part of the range that is left; nil at its end.
    func scan(
        _ range: KeyRange, at revision: Int64?, isDescending: Bool, withValues: Bool, _ body: (BorrowedKeyValue) -> Bool
    )
        throws(Failure) -> KeyRange?
    /// Counts at least some of the keys of a range that exist at `revision`.
    ///
    /// - Returns: Their number, and the parts of the range that are left, in key order.
    func countSome(in range: KeyRange, at revision: Int64?) throws(Failure) -> (count: Int64, rest: [KeyRange])
    /// Tells the view a count that a client is likely to ask for next.
    func remember(count: Int64, of range: KeyRange, at revision: Int64)
}

extension MVCCView {
    package var shouldYield: Bool { false }
    package func remember(count _: Int64, of _: KeyRange, at _: Int64) {}

    /// Like `scan`, for keys that may be kept, and with a point lookup for a single key.
    func visit(_ range: KeyRange, at revision: Int64?, withValues: Bool, _ body: (KeyValue) -> Bool) throws(Failure)
        -> KeyRange?
    {
        if range.isEmpty { return nil }
        guard range.end == .single else {
            return try scan(range, at: revision, isDescending: false, withValues: withValues) {
                body(KeyValue(copying: $0))
            }
        }
        if let state = try state(of: range.start, at: revision, withValue: withValues) { _ = body(state) }
        return nil
    }
}
