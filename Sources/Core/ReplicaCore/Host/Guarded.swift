package protocol HostLock {
    func lock()
    func unlock()
}

/// State of the replica that the connection loops use too.
///
/// The host calls `share` before it passes the object to another thread.
package final class Guarded<Value> {
    private var value: Value
    private var lock: (any HostLock)?

    init(_ value: Value) { self.value = value }

    package func share(under lock: any HostLock) { self.lock = lock }

    package func withValue<Result>(_ body: (inout Value) -> Result) -> Result {
        lock?.lock()
        defer { lock?.unlock() }
        return body(&value)
    }
}
