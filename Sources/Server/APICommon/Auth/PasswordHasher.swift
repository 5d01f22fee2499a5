import Background
import NIOCore

/// Hashes passwords off the event loop, one at a time for all loops. Confined to `loop`.
package struct PasswordHasher {
    package let loop: any EventLoop
    package let shared: SharedClientState
    package let format: PasswordHash

    /// Wrong passwords get a bounded share of a core: after each one, hashing pauses this many times as long as the
    /// check took.
    private static let backoffFactor: Int64 = 3

    package init(
        loop: any EventLoop, shared: SharedClientState = SharedClientState(), format: PasswordHash = PasswordHash()
    ) {
        self.loop = loop
        self.shared = shared
        self.format = format
    }

    /// - Parameter permit: One of `shared.passwords`.
    func check(
        with permit: FairSemaphore.Permit, _ isValid: @escaping @Sendable () -> Bool, then: @escaping (Bool) -> Void
    ) {
        BackgroundPool.requests.run(on: loop) { () -> (Bool, TimeAmount) in
            let start = NIODeadline.now()
            return (isValid(), NIODeadline.now() - start)
        } completion: { result in
            let (isValid, time) = result.get()
            if !isValid { loop.assumeIsolated().scheduleTask(in: time * Self.backoffFactor) { extendLifetime(permit) } }
            then(isValid)
        }
    }

    /// Hashes a password for storage, unless the caller cancels before its turn. The result is nil only when out of
    /// memory.
    package func hash(_ password: [UInt8], for caller: Caller, then: @escaping ([UInt8]?) -> Void) {
        caller.waitForTurn(at: shared.passwords, on: loop) { [format] permit in
            BackgroundPool.requests.run(on: loop, { format.make(password) }) { result in
                withExtendedLifetime(permit) { then(result.get()) }
            }
        }
    }
}
