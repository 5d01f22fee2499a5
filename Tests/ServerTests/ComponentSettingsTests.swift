import Testing

@testable import Server

@Suite("The settings of the components")
struct ComponentSettingsTests {
    private func configuration(_ flags: String) -> ServerConfiguration {
        LaunchResult(flags.split(separator: " ").map { "--" + $0 }).configuration
    }

    @Test
    func flagsReachTheReplica() {
        let replica = configuration(
            "max-learners=3 max-pending-proposals=4 strict-alarms strict-reconfig-check=false open-v2-keys"
        ).replica
        #expect(replica.maxLearners == 3 && replica.maxPendingProposals == 4)
        #expect(replica.hasStrictAlarms && !replica.isStrict)
        #expect(replica.accessPolicy.openKeys == [.v2])
    }

    @Test
    func flagsReachTheClientPorts() {
        let server = configuration(
            "header-timeout=2000 body-timeout=3000 idle-timeout=4000 max-concurrent-streams=5 max-txn-ops=6")
        let http = server.httpLimits
        #expect([http.headTimeoutSeconds, http.bodyTimeoutSeconds, http.idleTimeoutSeconds] == [2, 3, 4])
        #expect(server.grpcLimits.announcedMaxCalls == 5 && server.grpcLimits.maxCalls > 5)
        #expect(server.clientAPI.v3.maxJSONCalls == 5)
        #expect(server.clientAPI.v3.maxTxnOps == 6)
    }

    @Test
    func electionTimeoutRaisesTheDeadlinesBetweenMembers() {
        let near = configuration("election-timeout=500")
        let far = configuration("election-timeout=20000")
        #expect(
            near.peerLimits.connectTimeoutMilliseconds == 2000 && far.peerLimits.connectTimeoutMilliseconds == 20_000)
        #expect(
            near.peerLimits.tcpUserTimeoutMilliseconds == 3000 && far.peerLimits.tcpUserTimeoutMilliseconds == 20_000)
        #expect(near.peerLimits.handshakeTimeoutSeconds == 5 && far.peerLimits.handshakeTimeoutSeconds == 40)
        #expect(near.peerLimits.idleTimeoutSeconds == 15 && far.peerLimits.idleTimeoutSeconds == 40)
        #expect(near.clientAPI.probeTimeoutMilliseconds == 1000 && far.clientAPI.probeTimeoutMilliseconds == 20_000)
    }

    @Test
    func emptyValueSelectsTheDefault() {
        let server = configuration("name= cors= host-whitelist= listen-peer-urls= heartbeat-interval=7")
        #expect(server.heartbeatMilliseconds == 7)
        #expect(server.dataDirectory == "default.etcd")
        #expect(server.clientAPI.corsOrigins == ["*"])
        #expect(server.clientAPI.hostWhitelist == ["*"])
        #expect(server.listenPeerURLs.map(\.text) == ["http://localhost:2380"])
    }
}
