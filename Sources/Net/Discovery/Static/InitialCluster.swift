import Codec
import GoCompat
import HTTPTransport
import Members

/// The members listed in `--initial-cluster`: `a=http://…,b=http://…`, with a name repeated for each of its URLs.
package struct InitialCluster: Equatable, Sendable {
    package struct Member: Equatable, Sendable {
        package let name: String
        /// Sorted. Duplicates are kept so that `verify` can detect them.
        package let peerURLs: [EndpointURL]
    }

    /// Sorted by name.
    package let members: [Member]

    /// The URLs of all members, sorted.
    package var peerURLs: [String] { members.flatMap(\.peerURLs).map(\.text).sorted() }

    /// As etcd prints it: every URL with its member's name.
    package var text: String { Self.text(members) }

    static func text(_ members: [Member]) -> String {
        members.flatMap { member in member.peerURLs.map { "\(member.name)=\($0.text)" } }.joined(separator: ",")
    }

    /// An invalid or inconsistent initial cluster; `text` is etcd's message.
    package struct InitialClusterError: Error, Equatable {
        package let text: String
    }

    /// - Throws: If an item is not of the form `name=url`.
    package init(parsing text: String) throws(InitialClusterError) {
        var urls: [String: [EndpointURL]] = [:]
        for item in text.split(separator: ",") {
            let name = item.prefix { $0 != "=" }
            do throws(EndpointURLError) {
                let url = try EndpointURL(parsing: item.dropFirst(name.count + 1))
                urls[String(name), default: []].append(url)
            } catch {
                throw InitialClusterError(text: "error setting up initial cluster: \(error.text)")
            }
        }
        members = urls.sorted { $0.key < $1.key }.map { name, urls in
            Member(name: name, peerURLs: urls.sorted { $0.text < $1.text })
        }
    }

    /// The checks of a static bootstrap, in etcd's order and with its messages.
    ///
    /// - Parameters:
    ///   - name: This member's name.
    ///   - advertised: Its `--initial-advertise-peer-urls`; nil for a joining member, whose URLs the cluster learned
    ///     when it was added.
    ///   - resolve: Returns an address of a host name, or nil if it is unknown.
    package func verify(
        name: String, advertised: [EndpointURL]?, resolve: (String) -> String?
    ) throws(InitialClusterError) {
        guard let local = members.first(where: { $0.name == name }) else {
            throw InitialClusterError(
                text: "couldn't find local name \(GoFormat.quoted(name)) in the initial cluster configuration")
        }
        if let advertised, let difference = Self.difference(advertised, local.peerURLs, resolve: resolve) {
            throw InitialClusterError(text: Self.mismatch(difference, local: local, advertised: advertised))
        }
        let all = members.flatMap(\.peerURLs)
        guard Set(all).count == all.count else {
            throw InitialClusterError(text: "initial cluster \(text) has duplicate url")
        }
    }

    /// The resolver for `verify`. Blocks.
    @Sendable package static func resolve(_ host: String) -> String? {
        // Go prefers IPv4 where it needs one address; the C library prefers IPv6.
        let addresses = NameLookup.addresses(of: host).run()
        return addresses.first { !$0.contains(":") } ?? addresses.first
    }

    /// Says which side lacks a URL. Like etcd, the last two messages print the advertised URLs on both sides.
    private static func mismatch(_ difference: String, local: Member, advertised: [EndpointURL]) -> String {
        let ours = advertised.map(\.text).joined(separator: ",")
        let cluster = text([Member(name: local.name, peerURLs: advertised)])
        let unadvertised = local.peerURLs.filter { !advertised.contains($0) }
        if !unadvertised.isEmpty {
            let missing = text([Member(name: local.name, peerURLs: unadvertised)])
            return
                "--initial-cluster has \(missing) but missing from --initial-advertise-peer-urls=\(ours) (\(difference))"
        }
        let unlisted = advertised.filter { !local.peerURLs.contains($0) }
        if !unlisted.isEmpty {
            let missing = unlisted.map(\.text).joined(separator: ",")
            return "--initial-advertise-peer-urls has \(missing) but missing from --initial-cluster=\(cluster)"
        }
        return "failed to resolve \(ours) to match --initial-cluster=\(cluster) (\(difference))"
    }

    /// Describes how two URL lists differ; nil if they resolve to the same addresses. `http://node1:2380` equals the
    /// URL with node1's address.
    package static func difference(
        _ left: [EndpointURL], _ right: [EndpointURL], resolve: (String) -> String?
    ) -> String? {
        if left == right { return nil }
        guard left.count == right.count else {
            return "len(\(GoFormat.quoted(list: left.map(\.text)))) != len(\(GoFormat.quoted(list: right.map(\.text))))"
        }
        let left = left.map { Resolved($0, resolve) }.sorted { $0.canonical < $1.canonical }
        let right = right.map { Resolved($0, resolve) }.sorted { $0.canonical < $1.canonical }
        return zip(left, right).first { $0.canonical != $1.canonical }.map { one, other in
            "resolved urls: \(GoFormat.quoted(one.text)) != \(GoFormat.quoted(other.text))"
        }
    }

    /// A URL whose host name is replaced by its address. `localhost` is kept: as in etcd it differs from 127.0.0.1,
    /// because it yields a different member ID.
    private struct Resolved {
        let text: String
        let canonical: String

        init(_ url: EndpointURL, _ resolve: (String) -> String?) {
            if !url.scheme.isSocketFile, CanonicalHost.canonical(host: url.host) != "localhost",
                !HostAndPort.isAddress(url.host),
                let address = resolve(url.host)
            {
                text = "\(url.scheme.rawValue)://\(HostAndPort.bracketed(address)):\(url.port)"
            } else {
                text = url.text
            }
            canonical = CanonicalHost.canonical(url: text)
        }
    }
}
