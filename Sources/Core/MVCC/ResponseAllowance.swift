/// The remaining memory allowance for the response to one operation.
///
/// A small transaction can read the same large value thousands of times, so the size of a response is not bounded by
/// that of the request or of the store. The allowance limits only what is reported, never what is written: members with
/// different allowances, or with none, reach the same state.
struct ResponseAllowance {
    private(set) var bytesLeft: Int

    init(bytes: Int) { bytesLeft = bytes }

    var isExceeded: Bool { bytesLeft < 0 }

    mutating func spend(bytes: Int) { if !isExceeded { bytesLeft -= bytes } }

    mutating func markExceeded() { bytesLeft = -1 }

    /// A limit for a scan that is reached only when the states found exceed the allowance.
    var limit: RangeLimit { RangeLimit(keys: max(0, bytesLeft) / KeyValue.overheadBytes + 1, bytes: max(1, bytesLeft)) }
}
