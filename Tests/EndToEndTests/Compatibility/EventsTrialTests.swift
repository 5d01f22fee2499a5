import Foundation
import Testing

/// "A trial with Events" in docs/migration.md. The release test of the image runs its commands, with TLS and the way
/// back.
@Suite(
    "A trial with Events", .blocking,
    .enabled(if: ControlPlane.isAvailable && Program.isInstalled("etcd"), "needs Kubernetes and etcd"))
struct EventsTrialTests {
    @Test func onlyEventsGoToEtcliteAndSurviveItsKill() throws {
        let testDir = try TestDirectory()
        let etcd = try ManualMember("etcd", in: testDir)
        let events = try ManualMember("events", in: testDir)
        try etcd.spawn(bootstrapFlags: ["--initial-cluster", "etcd=\(etcd.peerURL)"], program: "etcd")
        try events.spawn([events])
        for store in [etcd, events] { try store.awaitReady() }
        let document = try String(contentsOfFile: Repository.root + "/docs/migration.md", encoding: .utf8)
        let flag = String(try #require(document.firstMatch(of: /--etcd-servers-overrides=\S+?#/)).0) + events.clientURL
        let kubernetes = try ControlPlane(in: testDir, store: [etcd.port], flags: [flag], startsControllers: false)
        try kubernetes.startControllers(flags: ["--leader-elect=false", "--controllers=deployment"])
        func hasEvent(of name: String) -> Bool {
            (try? kubernetes.names("events.events.k8s.io"))?.contains { $0.contains(name) } == true
        }
        func keys(in store: ManualMember) throws -> [String] {
            try V3JSONClient(port: store.port).range("/").states.map(\.key)
        }

        try #require(try kubernetes.kubectl("create", "deployment", "before", "--image=web").succeeded)
        try #require(
            eventually(within: 180, pause: ControlPlane.pollSeconds) { hasEvent(of: "before") }, "\(kubernetes.log)")
        events.kill()
        try kubernetes.create("ConfigMap", ["meanwhile"])
        #expect(
            try eventually(pause: ControlPlane.pollSeconds) {
                try kubernetes.kubectl("get", "--raw", "/livez").text.contains("[-]etcd-override")
            })
        try events.spawn([events])
        try events.awaitReady()
        try #require(
            eventually(within: 180, pause: ControlPlane.pollSeconds) { hasEvent(of: "before") }, "\(kubernetes.log)")
        try #require(try kubernetes.kubectl("create", "deployment", "after", "--image=web").succeeded)
        try #require(
            eventually(within: 180, pause: ControlPlane.pollSeconds) { hasEvent(of: "after") }, "\(kubernetes.log)")

        let ours = try keys(in: events)
        let theirs = try keys(in: etcd)
        #expect(ours.count >= 2 && ours.allSatisfy { $0.hasPrefix("/registry/events/") }, "\(ours)")
        #expect(
            theirs.contains("/registry/configmaps/default/meanwhile")
                && !theirs.contains { $0.hasPrefix("/registry/events/") })
    }
}
