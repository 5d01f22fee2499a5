import Auth
import FuzzTargets
import History
import MVCC
import ReplicaRuntime
import Testing

@testable import ClientAPI

/// The duration of a query depends on the keys that it scans, so these tests run the scans without the filter that
/// follows them.
@Suite("The keys that a query of the history or the usage scans")
struct KeyVisibilityTests {
    private static let readable = ["/app/a/deep/k", "/app/k", "/exact", "/pre", "/prefix/k"]
    private static let others = ["/app-x/k", "/exactly", "/pr", "/z"] + (0..<10).map { "/other/\($0)" }

    private static func bytes(_ text: String) -> [UInt8] { Array(text.utf8) }

    private func visibility(_ keys: KeySelection, to user: String = "alice") -> KeyVisibility {
        let alice = Self.bytes("alice")
        let role = Self.bytes("role")
        let ranges =
            ["/app/", "/pre"].map { KeySelection(.v3, prefix: Self.bytes($0)).range } + [KeyRange(Self.bytes("/exact"))]
        let v3 = V3AuthStore(
            isEnabled: true, revision: 9, users: [V3User(name: alice, password: [], roles: [role])],
            roles: [V3Role(name: role, grants: ranges.map { RangePermission(.read, $0) })])
        let patterns = ["/pre", "/pre*", "/app/a/*", "/app/*", "/exact/"].map(Self.bytes)
        let v2 = V2AuthStore(
            isEnabled: true, users: [User(name: alice, password: [], roles: [role])],
            roles: [Role(name: role, permissions: Permissions(read: patterns))])
        return KeyVisibility(keys, to: Self.bytes(user), in: AuthStores(v2: v2, v3: v3))
    }

    /// The files among `keys`, sorted.
    private func names(_ keys: [[UInt8]]) -> [String] {
        keys.map { String(decoding: $0, as: UTF8.self) }.filter((Self.readable + Self.others).contains).sorted()
    }

    @Test(arguments: [KeySelection(.v3, prefix: []), KeySelection(.v2, prefix: []), KeySelection(subtree: [])])
    func onlyReadableKeysAreScanned(selection: KeySelection) throws {
        try SampleFiles.inspect(Self.readable + Self.others) { files in
            let end = try files.status().current.index
            for (user, expected) in [("alice", Self.readable), ("nobody", [])] {
                let keys = visibility(selection, to: user).keysToScan
                let changes = try files.changes(
                    of: keys, where: nil, from: ChangeCursor(after: 0), upTo: end, limit: PageLimit()
                ) { false }
                #expect(names(changes.changes.map(\.key)) == expected)
                let page = try files.differences(of: keys, where: nil, after: 0, upTo: end, limit: PageLimit())
                #expect(names(page.differences.map(\.key)) == expected)
                // One key at a time, so that each serves as a cursor.
                var sized: [[UInt8]] = []
                for _ in 0...expected.count {
                    try files.visitKeySizes(of: keys, after: sized.last) { size in
                        sized.append(size.key)
                        return false
                    }
                }
                #expect(names(sized) == expected)
                let listed = try files.keys(of: keys, where: nil, limit: PageLimit()).page.keys
                #expect(names(listed.filter { $0.state?.isDirectory == false }.map(\.key)) == expected)
            }
        }
    }

    @Test(arguments: KeySpace.allCases)
    func cursorOutsideThePermissionsStartsNoScanThere(space: KeySpace) throws {
        try SampleFiles.inspect(Self.readable + Self.others) { files in
            var sized: [[UInt8]] = []
            try files.visitKeySizes(
                of: visibility(KeySelection(space, prefix: [])).keysToScan, after: Self.bytes("/other/3")
            ) {
                size in
                sized.append(size.key)
                return true
            }
            #expect(names(sized) == ["/pre", "/prefix/k"])
        }
    }

    @Test func rangeCannotDivideHiddenNodes() {
        let half = KeySelection(.v2, KeyRange(Self.bytes("/app/_a"), .before(Self.bytes("/app/_m"))))
        #expect(visibility(half).keysToScan.rangesToScan.isEmpty)
        var named = KeySelection(subtree: Self.bytes("/app/_b"))
        named.range = half.range
        let ranges = visibility(named).keysToScan.rangesToScan
        #expect(
            ["/app/_b/k", "/app/_b-x", "/app/_c"].map { key in ranges.contains { $0.contains(Self.bytes(key)) } } == [
                true, false, false,
            ])
    }

    @Test func filteredScanPausesWithinASegmentAndLosesNoMatch() throws {
        try SampleFiles.inspect(Self.others + Self.readable) { files in
            let end = try files.status().current.index
            let filter = ChangeFilter(excluded: [KeySelection(.v3, prefix: Self.bytes("/other/"))])
            var cursor = ChangeCursor(after: 0)
            var pages: [[KeyChange]] = []
            while cursor.after < end, pages.count < 100 {
                let page = try files.changes(
                    of: KeySelection(.v3, prefix: []), where: nil, matching: filter, from: cursor, upTo: end,
                    limit: PageLimit(items: 100, bytes: 75), shouldPause: { true })
                pages.append(page.changes)
                cursor = page.next
            }
            #expect(pages.dropLast().contains([]))
            let expected = (Self.others + Self.readable).filter { !$0.hasPrefix("/other/") }
            #expect(pages.joined().map(\.key) == expected.map(Self.bytes))
        }
    }
}
