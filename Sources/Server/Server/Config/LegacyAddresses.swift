import Discovery
import GoCompat

/// Translates the four address flags of etcd 0.4.6 into the current URL flags.
enum LegacyAddresses {
    /// The old and new flag names for the client port or the peer port.
    private struct PortFlags {
        let address: String
        let bindAddress: String
        let listen: String
        let advertise: String
        /// The default of `address` in 0.4.6.
        let defaultAddress: String
        /// The certificate flag. If it is set, the listen and advertise URLs use https.
        let certificate: String
    }

    private static let ports = [
        PortFlags(
            address: "addr", bindAddress: "bind-addr", listen: "listen-client-urls",
            advertise: "advertise-client-urls", defaultAddress: "127.0.0.1:4001", certificate: "cert-file"),
        PortFlags(
            address: "peer-addr", bindAddress: "peer-bind-addr", listen: "listen-peer-urls",
            advertise: "initial-advertise-peer-urls", defaultAddress: "127.0.0.1:7001", certificate: "peer-cert-file"),
    ]

    /// Sets the current flags that correspond to the given legacy flags.
    ///
    /// - Throws: `.verification` when a legacy flag and its replacement are both set.
    static func translate(_ settings: inout Settings, hostEnvironment: HostEnvironment) throws(StartupError) {
        for flags in ports {
            for (new, old) in [(flags.advertise, flags.address), (flags.listen, flags.bindAddress)]
            where settings.isGiven(old) {
                if settings.isGiven(new) { throw .verification("Set only one of flags -\(new) and -\(old)") }
            }
            guard settings.isGiven(flags.address) || settings.isGiven(flags.bindAddress) else { continue }
            let source = settings.source(of: flags.address) ?? settings.source(of: flags.bindAddress) ?? .flag
            let given = settings.isGiven(flags.address) ? settings.text(flags.address) : flags.defaultAddress
            guard let address = HostAndPort(withoutScheme(given)), let port = address.port else { continue }
            let isEncrypted = settings.isGiven(flags.certificate)
            let url = { (host: String, port: UInt16) in self.url(host, port, isEncrypted: isEncrypted) }
            if !settings.isGiven(flags.advertise) {
                settings.set(flags.advertise, to: url(address.host, port), from: source)
            }
            if let bind = HostAndPort(withoutScheme(settings.text(flags.bindAddress))),
                settings.isGiven(flags.bindAddress)
            {
                let host = bind.host.isEmpty ? "0.0.0.0" : bind.host
                settings.set(flags.listen, to: url(host, bind.port ?? port), from: source)
            } else if !settings.isGiven(flags.listen) {
                settings.set(flags.listen, to: url(listenHost(address.host, hostEnvironment), port), from: source)
            }
        }
    }

    /// The peer URLs of `-peers` and `-peers-file`, in the order given, without this member's own. In 0.4.6, a list
    /// with only the member itself counts as empty.
    ///
    /// - Throws: `.verification` for an invalid address or an unreadable file.
    static func peers(
        _ settings: Settings, own: [EndpointURL], hostEnvironment: HostEnvironment
    ) throws(StartupError) -> [EndpointURL] {
        var items = Blanks.items(settings.text("peers"))
        if settings.isGiven("peers-file") {
            let text = String(decoding: try hostEnvironment.requireFile(settings.text("peers-file")), as: UTF8.self)
            items += Blanks.items(text.split(whereSeparator: \.isNewline).joined(separator: ","))
        }
        var peers: [EndpointURL] = []
        for item in items {
            guard let address = HostAndPort(withoutScheme(item)), let port = address.port, !address.host.isEmpty,
                let url = try? EndpointURL(
                    parsing: self.url(address.host, port, isEncrypted: settings.isGiven("peer-cert-file")))
            else { throw .verification("-peers has \(GoFormat.quoted(item)), which does not have the form host:port") }
            if !own.contains(url), !peers.contains(url) { peers.append(url) }
        }
        return peers
    }

    /// Strips the scheme; 0.4.6 accepted URLs too.
    static func withoutScheme(_ text: String) -> Substring {
        for scheme in ["http://", "https://"] where text.hasPrefix(scheme) { return text.dropFirst(scheme.count) }
        return text[...]
    }

    /// The documentation of 0.4.6 says that it listens on the advertised host, but its code listens on all interfaces.
    /// Use the host if it is local, else all interfaces: an address behind NAT cannot be bound.
    private static func listenHost(_ host: String, _ hostEnvironment: HostEnvironment) -> String {
        host == "localhost" || (HostAndPort.isAddress(host) && hostEnvironment.isLocalAddress(host)) ? host : "0.0.0.0"
    }

    private static func url(_ host: String, _ port: UInt16, isEncrypted: Bool) -> String {
        "\(isEncrypted ? "https" : "http")://\(HostAndPort.bracketed(host)):\(port)"
    }
}
