import Testing

@testable import ReplicaCore

@Suite("Cluster version")
struct ClusterVersionTests {
    @Test("Valid versions are parsed", arguments: [("3.4.23", "3.4.0"), ("3.4", "3.4.0"), ("10.0.1", "10.0.0")])
    func validVersionIsParsed(text: String, expected: String) { #expect(ClusterVersion(text)?.text == expected) }

    @Test(
        "Invalid versions are rejected",
        arguments: ["", "3", "3.4.5.6", "3.x", "-3.4", "3..4", "not_decided", "3.4.", "99999999999999999999.1"])
    func invalidVersionIsRejected(text: String) { #expect(ClusterVersion(text) == nil) }

    @Test("The oldest member determines the version, unknown members block an upgrade, and the version never decreases")
    func oldestMemberDeterminesClusterVersion() {
        func decide(_ members: [String?], _ current: String) -> String? {
            ClusterVersion.decide(members: members, current: current)?.text
        }
        #expect(decide(["3.4.23"], "") == "3.4.0")
        #expect(decide(["3.4.23", "3.3.9", "3.5.0"], "") == "3.3.0")
        #expect(decide(["3.4.23", nil], "") == "3.0.0")
        #expect(decide(["3.4.23", "nonsense"], "") == "3.0.0")
        #expect(decide(["3.4.23", nil], "3.0.0") == nil)
        #expect(decide(["3.4.23", "3.4.1"], "3.0.0") == "3.4.0")
        #expect(decide(["3.4.23", "3.4.1"], "3.4.0") == nil)
        // In a rolling upgrade, the version rises with the last member.
        #expect(decide(["3.5.0", "3.4.23", "3.5.0"], "3.4.0") == nil)
        #expect(decide(["3.5.0", "3.5.0", "3.5.0"], "3.4.0") == "3.5.0")
        #expect(decide(["3.4.23", "3.4.23"], "3.5.0") == nil)
    }
}
