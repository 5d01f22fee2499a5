/// The result of checking a `ReloadableFile` for changes.
enum ReloadResult {
    case unchanged
    case reloaded
    /// The new contents are invalid; the previous value stays in use.
    case failed(reason: String)
}

/// The last valid value parsed from a file or a pair of files, with change detection.
struct ReloadableFile<Value: Sendable>: Sendable {
    private(set) var value: Value
    private let files: [String]
    /// The files' stamps, taken before `value` was read. `value` may be newer but never older, so a race costs at most
    /// one extra read.
    private var stamps: [SecretFile.Stamp?]
    /// The last load error, the stamps at that time, and whether the error has been reported.
    private var lastFailure: (reason: String, stamps: [SecretFile.Stamp?], isReported: Bool)?

    init(_ files: [String], _ read: () throws(TLSError) -> Value) throws(TLSError) {
        self.files = files
        stamps = files.map(SecretFile.stamp)
        value = try read()
    }

    /// Reloads the files if they have changed since `value` was read. Invalid files are retried on every call, because
    /// a certificate that is not valid yet becomes valid without changing.
    ///
    /// - Parameter force: Reloads unconditionally and always reports an error. Otherwise an error is reported once, and
    ///   only if the files are the same in two consecutive calls, because they may be partly written.
    mutating func reload(force: Bool, _ read: () throws(TLSError) -> Value) -> ReloadResult {
        let stamps = files.map(SecretFile.stamp)
        guard force || stamps != self.stamps else { return .unchanged }
        do throws(TLSError) {
            value = try read()
            self.stamps = stamps
            lastFailure = nil
            return .reloaded
        } catch {
            let reason = error.description
            let sameFailure = lastFailure.flatMap { $0.stamps == stamps && $0.reason == reason ? $0 : nil }
            let shouldReport = force || sameFailure?.isReported == false
            lastFailure = (reason, stamps, shouldReport || sameFailure?.isReported == true)
            return shouldReport ? .failed(reason: reason) : .unchanged
        }
    }
}
