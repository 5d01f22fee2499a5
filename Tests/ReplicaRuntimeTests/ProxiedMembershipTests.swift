import Auth
import Glibc
import NIOCore
import NIOPosix
import ReplicaCore
import ReplicaRuntime
import TestSupport
import Testing

@Suite("Membership changes from a connection loop")
struct ProxiedMembershipTests {
    @Test(.timeLimit(.minutes(2)), arguments: [false, true])
    func changeThatAnOutdatedViewAuthorizedIsRejected(isLearner: Bool) async throws {
        let directory = try TemporaryDirectory()
        let host = try await TestReplica(directory.file("data"))
        // Not a shared loop, because the test blocks it. It stays for the proxy's timer.
        let loop = MultiThreadedEventLoopGroup(numberOfThreads: 1).next()
        let link = try await host.loop.submit { try host.service.link(to: loop) }.get()
        let hasChanged = Shared(false)
        let rejection = loop.makePromise(of: String?.self)
        loop.execute {
            let proxy = ReplicaProxy(link)
            host.loop.execute {
                host.service.changeV3Auth(.addRole(Array("r".utf8)), client: []) { _ in hasChanged.change { $0 = true }
                }
            }
            // The loop keeps its view, as it does while it handles one request.
            while !hasChanged.value { usleep(1000) }
            let done = { (result: MemberChangeResult) in
                if case .rejected(let reason) = result { rejection.succeed(reason) } else { rejection.succeed(nil) }
            }
            let urls = ["http://127.0.0.1:1"]
            if isLearner { return proxy.addLearner(peerURLs: urls, completion: done) }
            proxy.change(.update(proxy.members[0].id, peerURLs: urls), completion: done)
        }
        #expect(try await rejection.futureResult.get()?.contains("users or roles changed") == true)
        try await host.stop()
    }
}
