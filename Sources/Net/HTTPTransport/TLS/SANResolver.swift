import NIOCore
import NIOPosix
import TLS

/// Checks whether the DNS names among a certificate's subject alternative names resolve to the client's address.
///
/// The system resolver can block for a long time, so lookups run on a small thread pool with a bounded queue. Confined to the
/// event loop.
final class SANResolver {
    /// The threads are started on first use.
    private static let threadCount = 2
    /// Limit on running and queued checks. A cluster has few members.
    static let maxPending = 64

    private let loop: any EventLoop
    private let check: @Sendable (CertificateInfo, _ address: String, _ isOver: () -> Bool) -> TLSPolicy.Admission
    private var pool: NIOThreadPool?
    private(set) var pendingCount = 0

    init(
        loop: any EventLoop,
        check: @escaping @Sendable (CertificateInfo, String, () -> Bool) -> TLSPolicy.Admission = { info, address, isCancelled in
            TLSPolicy.admitByDNSLookup(info, from: address, isCancelled: isCancelled)
        }
    ) {
        self.loop = loop
        self.check = check
    }

    /// - Parameter timeout: No further name is resolved after this time.
    /// - Returns: A future that fails only during shutdown.
    func admit(_ info: CertificateInfo, from address: String, within timeout: TimeAmount) -> EventLoopFuture<TLSPolicy.Admission>
    {
        guard pendingCount < Self.maxPending else {
            return loop.makeSucceededFuture(.rejected("tls: too many certificates are waiting for DNS lookups"))
        }
        pendingCount += 1
        let (check, deadline) = (check, NIODeadline.now() + timeout)
        let resolver = NIOLoopBound(self, eventLoop: loop)
        return threadPool.runIfActive(eventLoop: loop) { check(info, address) { NIODeadline.now() > deadline } }
            .always { _ in resolver.value.pendingCount -= 1 }
    }

    func stop() {
        pool?.shutdownGracefully { _ in }
        pool = nil
    }

    private var threadPool: NIOThreadPool {
        if let pool { return pool }
        let newPool = NIOThreadPool(numberOfThreads: Self.threadCount)
        newPool.start()
        pool = newPool
        return newPool
    }
}
