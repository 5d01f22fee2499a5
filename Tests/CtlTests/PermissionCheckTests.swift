import Ctl
import History
import InspectProto
import MVCC
import Testing

@testable import InspectCtl

@Suite("Permissions that change between the pages of a query")
struct PermissionCheckTests {
    private let app = KeySelection(subtree: Array("/app".utf8))

    private func prefix(_ text: String) -> KeyRange { KeySelection(.v2, prefix: Array(text.utf8)).range }

    @Test func grantDoesNotCompleteTheEarlierPages() throws {
        var check = PermissionCheck()
        for readable in ["/app/a", "/app/"] {
            try check.notePage(of: app, Inspect.Permissions([prefix(readable)]))
        }
        #expect(check.hasLacked(prefix("/app/")) && !check.hasLacked(prefix("/app/a")))
    }

    /// As in `revert`, which reads the later changes of each page's keys.
    @Test func revocationIsNoticedAfterAQueryForOtherKeys() throws {
        let all = KeySelection(.v3, prefix: Array("/app/".utf8))
        var check = PermissionCheck()
        try check.notePage(of: all, nil)
        try check.notePage(of: KeySelection(.v3, prefix: Array("/app/a".utf8)), nil)
        #expect(throws: CommandError.self) {
            try check.notePage(of: all.resuming(at: Array("/app/b".utf8)), Inspect.Permissions([]))
        }
    }
}
