/// The members that the flags of an offline command give a new cluster.
///
/// The flags are parsed and checked by the code that the server's bootstrap uses. As there, all URLs come from
/// `--initial-cluster` if that is given: IDs are derived from them, so hosts that spelled one differently would reject
/// each other.
package struct RestoredMembership: Sendable {
    /// This member's URLs; nil if neither flag is given.
    package let peerURLs: [String]?
    /// The URLs of the others, by name.
    package let otherMembers: [String: [String]]

    /// - Parameter advertised: `--initial-advertise-peer-urls`.
    package init(name: String, initialCluster: String?, advertised: String?) throws(InitialCluster.InitialClusterError)
    {
        let own = try advertised.map(Self.parse)
        guard let initialCluster else {
            peerURLs = own?.map(\.text)
            otherMembers = [:]
            return
        }
        let cluster = try InitialCluster(parsing: initialCluster)
        try cluster.verify(name: name, advertised: own, resolve: InitialCluster.resolve)
        var members = Dictionary(uniqueKeysWithValues: cluster.members.map { ($0.name, $0.peerURLs.map(\.text)) })
        peerURLs = members.removeValue(forKey: name)
        otherMembers = members
    }

    private static func parse(_ advertised: String) throws(InitialCluster.InitialClusterError) -> [EndpointURL] {
        let flag = "initial-advertise-peer-urls"
        let urls: [EndpointURL]
        do { urls = try EndpointURL.list(advertised) } catch { throw .init(text: "--\(flag): \(error)") }
        guard !urls.isEmpty else { throw .init(text: "--\(flag) is empty; give a URL such as http://10.0.0.1:2380") }
        if let problem = EndpointURL.problem(advertising: urls, flag: flag) { throw .init(text: problem) }
        return urls
    }
}
