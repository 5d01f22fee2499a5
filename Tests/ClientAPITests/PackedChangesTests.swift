import History
import InspectProto
import Testing

@Suite("The pages of changes that a member sends")
struct PackedChangesTests {
    private static let state = KeyState(
        value: [1], created: 2, modified: 3, version: 4, lease: -5, isDirectory: true, expiration: 6)
    private let changes = [
        KeyChange(
            space: .v2, key: [7], index: .max, revision: 8, time: .min, user: [], client: [9], action: .expire,
            before: Self.state.with(ttlClockOffset: -10), after: nil),
        KeyChange(
            space: .v2, key: [], index: 1, revision: 1, time: 0, user: nil, client: [], action: .set, before: nil,
            after: KeyState(value: [], created: 1, modified: 1)),
    ]

    @Test func pageKeepsAllFieldsButTheOrdinal() {
        var sent = changes
        sent[0].ordinal = 3
        let json = Inspect.encode(Inspect.Changes(sent, after: 1, skip: 0))
        let page: Inspect.Changes? = Inspect.decode(json)
        #expect(page?.keyChanges(in: .v2) == changes)
    }

    @Test func pageHasTheListThatAClientOfThePreviousReleaseRequires() {
        struct Page: Decodable { let changes: [Int] }
        let page: Page? = Inspect.decode(Inspect.encode(Inspect.Changes(changes, after: 1, skip: 0)))
        #expect(page?.changes == [])
    }

    @Test func truncatedChangeIsRejected() {
        let bytes = PackedChanges.encode([changes[0]])
        for count in 1..<bytes.count { #expect(PackedChanges.decode(Array(bytes.prefix(count)), in: .v2) == nil) }
    }
}
