import APICommon
import Background
import HTTPTransport
import NIOCore

/// Bounds requests that the replica cannot withdraw, and that the memory budget therefore stops counting when their
/// client leaves. Further ones wait here, where clients take turns and a cancelled call leaves. Confined to the event
/// loop.
final class RequestWindow {
    private final class Place {
        let window: RequestWindow, bytes: Int

        init(_ window: RequestWindow, _ bytes: Int) {
            self.window = window
            self.bytes = bytes
        }
        deinit { window.freeBytes += bytes }
    }

    /// While some are left, a request needs no permit, and so takes no lock.
    private var freeBytes = 4 << 20
    private let semaphore: FairSemaphore
    /// For requests above `maxSmallBytes`, because a permit has no size.
    private let largeSemaphore = FairSemaphore(limit: 4, reserve: 4)
    private static let maxSmallBytes = 16 << 10

    init(permits: Int) { semaphore = FairSemaphore(limit: permits, reserve: permits) }

    var isFull: Bool { freeBytes <= 0 }

    /// Calls `body` now or at the caller's turn. The request keeps its place for as long as `body`'s argument exists.
    func enter(_ caller: Caller, on loop: any EventLoop, bytes: Int = 1024, _ body: @escaping (AnyObject) -> Void) {
        // The request retains its call, with the headers.
        let bytes = max(bytes, caller.account?[.call] ?? 0) + caller.token.count
        guard !isFull else {
            _ = caller.waitForTurn(at: bytes > Self.maxSmallBytes ? largeSemaphore : semaphore, on: loop, body)
            return
        }
        freeBytes -= bytes
        body(Place(self, bytes))
    }
}
