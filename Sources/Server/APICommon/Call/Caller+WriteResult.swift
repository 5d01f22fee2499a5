import HTTPTransport

extension Caller {
    /// Reserves the memory for the result of a write before the write is proposed. Afterwards the result could neither wait
    /// nor be read again. See "The results of writes" in docs/architecture/api.md.
    ///
    /// - Parameters:
    ///   - measure: Finds out the size that the result would have now. It may end the call instead.
    ///   - proceed: Called once there is room; never if the caller cancels first.
    package func reserveResult(
        measure: @escaping (_ completion: @escaping (Int) -> Void) -> Void, then proceed: @escaping () -> Void
    ) {
        if isCancelled { return }
        measure { [self] bytes in
            if isCancelled { return }
            guard let account, bytes > max(MemoryAccount.smallResponseBytes, account[.response] / 4 * 5) else {
                return proceed()
            }
            // It holds nothing while it waits, and the keys may change meanwhile.
            account.release(.response)
            if reserve(.response, bytes, orLater: { self.reserveResult(measure: measure, then: proceed) }) { proceed() }
        }
    }
}
