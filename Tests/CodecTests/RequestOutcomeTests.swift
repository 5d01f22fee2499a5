import Codec
import Raft
import Testing
import V2Store

@Suite("Request outcome encoding")
struct RequestOutcomeTests {
    private static let file = TreeNode(isDirectory: false, value: [1, 2, 3], created: 7, modified: 9, expiration: -5)
    private static let directory = TreeNode(isDirectory: true, created: 1, modified: 1)

    static let events: [RequestOutcome] = Event.Action.allCases.map { (action: Event.Action) -> RequestOutcome in
        .event(
            Event(
                action, index: 300, path: TreePath("/a/b"), node: file, previous: directory, time: -1,
                isRefresh: action == .update))
    }

    static let errors: [V2StoreError] = [
        .keyNotFound(TreePath("/a")), .notAFile(TreePath("/a")), .notAFile(nil), .notADirectory(TreePath("/a")),
        .keyAlreadyExists(TreePath("/a")), .rootIsReadOnly,
        .directoryNotEmpty(TreePath("/a")), .compareFailed(value: nil, index: nil),
        .compareFailed(value: V2StoreError.Mismatch(given: [1], actual: []), index: nil),
        .compareFailed(value: nil, index: V2StoreError.Mismatch(given: 300, actual: 1)),
        .compareFailed(value: V2StoreError.Mismatch(given: [1], actual: [2]), index: V2StoreError.Mismatch(given: 3, actual: 4)),
    ]

    static var all: [RequestOutcome] {
        var all = events
        all.append(.event(Event(.create, index: 1, path: TreePath("/c"), node: directory, previous: nil, time: 5)))
        for error in errors { all.append(.rejected(error, index: 300)) }
        return all + [.denied, .diskFull]
    }

    @Test("Every outcome round-trips, and truncated input is rejected", arguments: all)
    func outcomesRoundTripAndTruncationsAreRejected(outcome: RequestOutcome) {
        let message = PeerMessage.outcome(from: MemberID(1), to: MemberID(2), term: 3, request: 4, outcome)
        var writer = ByteWriter()
        PeerMessageCodec.encode(message, into: &writer)
        #expect(PeerMessageCodec.decode(writer.bytes) == [message])
        #expect(PeerMessageCodec.maxSize(of: message) >= writer.count)
        for count in 1..<writer.count { #expect(PeerMessageCodec.decode(Array(writer.bytes[..<count])) == nil, "\(count)") }
    }
}
