import Background
import NIOCore

/// The calls that wait for a check of their credentials. Calls with the same credentials share the check of the one
/// whose turn comes first, and complete in the order of their arrival. Confined to the event loop.
final class SharedChecks<Credentials: Hashable, Verdict> {
    private let semaphore: FairSemaphore
    private let loop: any EventLoop
    private var waiters: [Credentials: [Int: (Verdict) -> Void]] = [:]
    private var lastNumber = 0

    init(_ semaphore: FairSemaphore, loop: any EventLoop) {
        self.semaphore = semaphore
        self.loop = loop
    }

    /// - Parameters:
    ///   - check: Must lead to a call of `complete` in a later tick, and keep the permit until then.
    ///   - completion: Called once, unless the caller cancels first.
    func add(
        _ credentials: Credentials, of caller: Caller, check: @escaping (FairSemaphore.Permit) -> Void,
        completion: @escaping (Verdict) -> Void
    ) {
        if caller.isCancelled { return }
        lastNumber += 1
        let turn = caller.waitForTurn(at: semaphore, on: loop, check)
        let wait = caller.beginWait { [self, number = lastNumber] in
            waiters[credentials]?[number] = nil
            if waiters[credentials]?.isEmpty == true { waiters[credentials] = nil }
        }
        waiters[credentials, default: [:]][lastNumber] = { verdict in
            caller.endWait(turn)
            caller.endWait(wait)
            if !caller.isCancelled { completion(verdict) }
        }
    }

    func complete(_ credentials: Credentials, _ verdict: Verdict) {
        let completions = waiters.removeValue(forKey: credentials) ?? [:]
        for (_, completion) in completions.sorted(by: { $0.key < $1.key }) { completion(verdict) }
    }
}
