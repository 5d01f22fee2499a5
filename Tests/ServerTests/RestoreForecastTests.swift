import History
import Testing

@testable import Server

@Suite struct RestoreForecastTests {
    private static func url(_ name: String) -> String { "http://\(name):2380" }

    private func member(
        _ name: String, listing names: [String] = ["a", "b", "c"], isExisting: Bool = false,
        remote: String? = "s3:prod",
        token: String = "token", isRejected: Bool = false
    ) -> RestoreForecast.Member {
        let own = JoinIdentity(name: name, token: token, peerURLs: [Self.url(name)])
        let listed = InitialMembers(
            own: own, peerURLs: Dictionary(uniqueKeysWithValues: names.map { ($0, [Self.url($0)]) }))
        let flags = JoinFlags(
            listed: listed, mayBootstrap: !isExisting, restorePath: remote ?? "", remote: remote,
            hasRootPassword: false,
            isRejected: isRejected)
        return RestoreForecast.Member(peerURLs: own.peerURLs, answer: .flags(flags))
    }

    private func member(_ name: String, _ answer: RestoreForecast.Member.Answer) -> RestoreForecast.Member {
        RestoreForecast.Member(peerURLs: [Self.url(name)], answer: answer)
    }

    /// As the first of them sees it.
    private func outlook(_ members: RestoreForecast.Member...) throws -> FlagsOutlook? {
        RestoreForecast(members, own: try #require(members[0].flags)).outlook
    }

    @Test func onlyTheFoundersClusterStateCounts() throws {
        #expect(try outlook(member("b", isExisting: true), member("a"), member("c")) == .clear)
        #expect(try outlook(member("b"), member("a", isExisting: true), member("c")) == .clusterStateExisting)
    }

    @Test func listedMemberMustExistAndTakePart() throws {
        #expect(try outlook(member("a"), member("b")) == .listedMemberMissing)
        #expect(try outlook(member("a"), member("b"), member("c", .noAutoJoin)) == .invalidFlags)
        #expect(try outlook(member("b"), member("a", isRejected: true), member("c")) == .invalidFlags)
    }

    @Test func listedMembersNeedTheSameFlags() throws {
        let others = [
            member("c", remote: "s3:other"), member("c", remote: nil), member("c", token: "other"),
            member("c", listing: ["a", "c"]),
        ]
        for other in others { #expect(try outlook(member("a"), member("b"), other) == .flagsDiffer) }
    }

    @Test func memberThatNoFounderListsDoesNotMatter() throws {
        let added = member("d", listing: ["a", "b", "c", "d"], isExisting: true, remote: "s3:other")
        #expect(try outlook(member("a"), member("b"), member("c"), added) == .clear)
        #expect(try outlook(added, member("a"), member("b"), member("c")) == .otherArchive)
    }

    @Test func twoFoundersAreNoReturn() throws {
        #expect(try outlook(member("a", listing: ["a"]), member("b", listing: ["b"])) == .flagsDiffer)
    }

    @Test func memberThatCannotTellItsFlagsLeavesItOpen() throws {
        #expect(try outlook(member("a"), member("b"), member("c", .unknown)) == nil)
    }
}
