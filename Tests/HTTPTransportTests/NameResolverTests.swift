import NIOConcurrencyHelpers
import NIOCore
import NIOPosix
import NIOSSL
import TestCertificates
import Testing

@testable import HTTPTransport
@testable import TLS

/// Holds back the answers for names that begin with `dead`.
private final class NameServer: Sendable {
    private let gate = ConditionLock(value: false)
    let queries = NIOLockedValueBox(0)

    func answer(_ lookup: NameLookup) -> [String] {
        queries.withLockedValue { $0 += 1 }
        guard case .addresses(let name) = lookup else { return [] }
        if name.hasPrefix("dead") {
            gate.lock(whenValue: true)
            gate.unlock()
        }
        return ["192.0.2.1"]
    }

    func release() {
        gate.lock()
        gate.unlock(withValue: true)
    }
}

@Suite("Name lookups")
struct NameResolverTests {
    private let loop = MultiThreadedEventLoopGroup.singleton.next()
    private let server = NameServer()

    private func rejection(
        _ hosts: [String], from address: String = "192.0.2.1", by resolver: NameResolver,
        within timeout: TimeAmount = .seconds(60)
    ) async throws -> String? {
        let pem = try TestAuthority().issue("x", hosts: hosts).certificate
        let info = try CertificateInfo(#require(NIOSSLCertificate.fromPEMBytes(Array(pem.utf8)).first), in: nil)
        let admission = try await resolver.admit(info, from: address, within: timeout, on: loop).get()
        return if case .rejected(let reason) = admission { reason } else { nil }
    }

    @Test func retriesShareOneLookupAndDelayNoOtherName() async throws {
        let resolver = NameResolver(run: server.answer)
        let retries = (0..<200).map { _ in resolver.answer(.addresses(of: "dead"), on: loop) }
        #expect(try await resolver.answer(.addresses(of: "live"), on: loop).get() == ["192.0.2.1"])
        server.release()
        for retry in retries { #expect(try await retry.get() == ["192.0.2.1"]) }
        #expect(server.queries.withLockedValue { $0 } == 2)
    }

    @Test func lookupsBeyondTheLimitWaitUntilOthersEnd() async throws {
        let resolver = NameResolver(run: server.answer)
        let waiting = (0..<NameResolver.maxLookups).map { resolver.answer(.addresses(of: "dead\($0)"), on: loop) }
        let late = resolver.answer(.addresses(of: "live"), on: loop)
        server.release()
        for future in waiting + [late] { #expect(try await future.get() == ["192.0.2.1"]) }
    }

    @Test(arguments: [false, true])
    func lastAnswerOutlastsAFailureButARemovalOnlyForPeers(keepsRemovedNames: Bool) async throws {
        let reply = NIOLockedValueBox<[String]?>(nil)
        func resolve(_ answer: [String]?, by resolver: NameResolver) async throws -> [String] {
            reply.withLockedValue { $0 = answer }
            return try await resolver.answer(.addresses(of: "a"), on: loop).get()
        }
        let resolver = NameResolver(keepsRemovedNames: keepsRemovedNames) { _ in reply.withLockedValue { $0 } }
        #expect(try await resolve(nil, by: resolver).isEmpty)
        #expect(try await resolve(["192.0.2.1"], by: resolver) == ["192.0.2.1"])
        #expect(try await resolve(nil, by: resolver) == ["192.0.2.1"])
        // On a busy host an answer can count as slow, and then as current for a while.
        let expected = keepsRemovedNames ? ["192.0.2.1"] : []
        for _ in 0..<300 where try await resolve([], by: resolver) != expected {
            try await Task.sleep(for: .milliseconds(100))
        }
        #expect(try await resolve([], by: resolver) == expected)
    }

    @Test func lastAnswerAdmitsACertificateWhileTheNameServerHangs() async throws {
        let isDown = NIOLockedValueBox(false)
        let resolver = NameResolver { [server] lookup in
            server.answer(isDown.withLockedValue { $0 } ? .addresses(of: "dead") : lookup)
        }
        defer { server.release() }
        #expect(try await rejection(["live.test"], by: resolver) == nil)
        isDown.withLockedValue { $0 = true }
        #expect(try await rejection(["live.test"], by: resolver) == nil)
    }

    @Test func certificateNeedsOnlyOneNameWithAnAnswer() async throws {
        let resolver = NameResolver(run: server.answer)
        defer { server.release() }
        #expect(try await rejection(["dead.test", "live.test"], by: resolver) == nil)
        #expect(try await rejection(["dead.test"], by: resolver, within: .zero) == TLSPolicy.dnsTimeoutMessage)
    }

    @Test func lookupsOfOneCertificateAreLimited() async throws {
        let reason = try await rejection(
            (0..<100).map { "host\($0).test" }, from: "192.0.2.2", by: NameResolver(run: server.answer))
        #expect(reason?.hasPrefix(#"tls: "192.0.2.2" does not match any of DNSNames ["host0.test" "#) == true)
        #expect(server.queries.withLockedValue { $0 } == NameResolver.maxCertificateNames + 1)
    }

    @Test(arguments: [
        ("a.svc.test", true), ("a.b.svc.test", true), ("exact.test", true), ("svc.test", false), ("asvc.test", false),
    ])
    func anyNameOfTheAddressMayMatchTheCertificate(name: String, isAdmitted: Bool) async throws {
        let resolver = NameResolver { $0 == .names(of: "192.0.2.1") ? ["other.test", name] : [] }
        let reason = try await rejection(["*.svc.test", "Exact.test"], by: resolver)
        #expect((reason == nil) == isAdmitted)
    }

    @Test func hostsFileAnswersBothWaysButNotForANameWithANULByte() {
        #expect(NameLookup.addresses(of: "localhost").run().contains("127.0.0.1"))
        #expect(NameLookup.names(of: "::ffff:127.0.0.1").run().contains("localhost"))
        #expect(NameLookup.addresses(of: "localhost\0.ok.test").run().isEmpty)
    }
}
