import NIOCore
import TLS

extension NameResolver {
    /// The most names of one certificate that are resolved. A member's certificate has only a few.
    static let maxCertificateNames = 16

    /// Admits a certificate as soon as one of its DNS names resolves to the address, or the address to one of them.
    func admit(_ info: CertificateInfo, from address: String, within timeout: TimeAmount, on loop: any EventLoop)
        -> EventLoopFuture<TLSPolicy.Admission>
    {
        let mismatch = TLSPolicy.Admission.rejected(TLSPolicy.mismatchMessage(address, info))
        guard let bytes = IPAddress.bytes(address) else { return loop.makeSucceededFuture(mismatch) }
        // Only the first result of a promise counts.
        let admission = loop.makePromise(of: TLSPolicy.Admission.self)
        let reverse = answer(.names(of: address), for: address, on: loop).map { hosts in
            for name in info.dnsNames.map({ NameLookup.normalized($0) }) {
                // As in etcd, a wildcard stands for any number of labels here.
                let isMatch = hosts.contains { name.hasPrefix("*.") ? $0.hasSuffix(name.dropFirst()) : $0 == name }
                if isMatch { admission.succeed(.admitted(info)) }
            }
        }
        let forward = info.dnsNames.filter { !$0.hasPrefix("*.") }.prefix(Self.maxCertificateNames).map { name in
            answer(.addresses(of: name), for: address, on: loop).map { addresses in
                if addresses.contains(where: { IPAddress.bytes($0) == bytes }) { admission.succeed(.admitted(info)) }
            }
        }
        EventLoopFuture.andAllComplete(forward + [reverse], on: loop).whenComplete { _ in admission.succeed(mismatch) }
        let timer = loop.scheduleTask(in: timeout) { admission.succeed(.rejected(TLSPolicy.dnsTimeoutMessage)) }
        return admission.futureResult.always { _ in timer.cancel() }
    }
}
