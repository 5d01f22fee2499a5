import HTTPTransport
import NIOCore

/// Reverse connections, by which two members work together if only one can dial the other.
///
/// ```
///   A, which cannot be dialed                     B
///       ── dials; handshake for `messages` ──────>     A's messages flow
///       ── dials; `reverseMessages` ─────────────>     because A hears nothing from B
///       <───────────── handshake for `messages` ──     unless B has a stream that works
///       ── reply ────────────────────────────────>     B's messages flow
/// ```
///
/// A snapshot takes the same steps, after B has sent `snapshotWaiting`.
extension PeerLink {
    /// Gives the peer time to dial, and then offers it a connection.
    func scheduleOffer() {
        offerDelay?.cancel()
        offerDelay = links.loop.assumeIsolated().scheduleTask(
            in: .milliseconds(Int64(links.limits.reverseDelayMilliseconds))
        ) {
            self.offerDelay = nil
            self.offerIfUnheard()
        }
    }

    /// Also called once a second.
    func offerIfUnheard() {
        guard isOpen, offerDelay == nil, incoming?.silentSeconds ?? .max >= links.limits.stalledStreamSeconds else {
            return
        }
        offer(.reverseMessages)
    }

    /// Dials a reverse connection, unless one for this purpose is under way. A failure is left to the next offer, or to
    /// the timeout of the peer's snapshot.
    func offer(_ purpose: Handshake.Purpose) {
        guard offers[purpose]?.isHandshaking != true, let url = open?.url ?? urls.randomElement() else { return }
        // The other end will be trusted as if it had passed the checks of the peer port. A plain URL in the membership
        // is the operator's word that this peer has no certificate, as while TLS is turned on or off, and the member
        // already sends it everything in plain text.
        let tls = links.tls.settings
        let isVerified = url.isEncrypted && !tls.trustsAnyServer
        let isRecordedAsPlain = !url.isEncrypted && memberURLs.contains(url)
        if links.limits.isPortEncrypted, tls.verifiesClientCertificate, !isVerified, !isRecordedAsPlain { return }
        let connection = AcceptedConnection(links: links, expecting: member)
        offers[purpose] = connection
        let handshake = Handshake(purpose, from: links.identity, to: member)
        PeerDialer.connect(to: url, on: links.loop, links.limits, links.tls).assumeIsolated().whenComplete {
            [links] result in
            guard case .success(let channel) = result else { return connection.close() }
            do {
                try links.add(connection, to: channel)
                var first = ByteBuffer(bytes: Handshake.preface)
                first.writeImmutableBuffer(Frame.wrap(.handshake, handshake.encode))
                connection.send(first)
            } catch {
                channel.close(promise: nil)
                connection.close()
            }
        }
    }

    /// The URLs to try for a snapshot, where nil stands for a reverse connection. That also follows a dialed stream,
    /// which can outlast the closing of a firewall.
    var snapshotRoutes: [HTTPURL?] {
        var routes: [HTTPURL?] = urls
        if let open, incoming != nil { routes.insert(nil, at: open.isReverse ? 0 : routes.count) }
        return routes
    }
}
