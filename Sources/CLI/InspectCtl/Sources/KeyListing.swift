import History
import MVCC

package typealias ListedKey = (key: [UInt8], state: KeyState)
/// Consecutive existing keys, in byte order, and the key at which the next page starts. It may be empty although more follow.
package typealias ListingPage = (found: [ListedKey], next: [UInt8]?)

/// The selected keys of one store as of one revision, from files or from a cluster. It can be read once.
package protocol KeyListing: AnyObject {
    var keys: KeySelection { get }
    /// The v3 revision or the v2 index.
    var revision: Int64 { get }
    /// Nil unless the source has told it.
    var position: HistoryPosition? { get }
    /// For a bar of progress; nil if it is unknown.
    var estimatedCount: UInt64? { get }
    /// Nil after the last page.
    func nextPage() async throws -> ListingPage?
    /// Whether the listing would lack this key even if it existed.
    func omits(_ key: [UInt8]) async throws -> Bool
    /// A v2 directory above the selected nodes; nil if the user may not read it, and it has no TTL.
    func ancestor(_ path: [UInt8]) async throws -> KeyState?
    /// Throws unless the user could read all selected keys so far.
    func requireUnfiltered() async throws
}

extension KeyListing {
    package var position: HistoryPosition? { nil }

    package func ancestor(_ path: [UInt8]) async throws -> KeyState? { nil }
    package func omits(_ key: [UInt8]) async throws -> Bool { false }
    package func requireUnfiltered() {}

    /// The keys of the next page that has any; none after the last.
    package func nextKeys() async throws -> [ListedKey] {
        while let page = try await nextPage() { if !page.found.isEmpty { return page.found } }
        return []
    }

    package func visit(_ body: ([UInt8], KeyState) -> Void) async throws {
        while let page = try await nextPage() { for (key, state) in page.found { body(key, state) } }
    }

    /// Passes pages of the keys that differ in a later listing to `body`, with the number of keys in both so far, until it
    /// returns false.
    func visitDifferences(to new: any KeyListing, _ body: ([KeyDifference], _ compared: UInt64) async throws -> Bool)
        async throws
    {
        var before: ArraySlice<ListedKey> = []
        var after: ArraySlice<ListedKey> = []
        var compared: UInt64 = 0
        var page: [KeyDifference] = []
        repeat {
            page = []
            if before.isEmpty { before = try await nextKeys()[...] }
            if after.isEmpty { after = try await new.nextKeys()[...] }
            let hasEnded: (Bool, Bool) = (before.isEmpty, after.isEmpty)
            guard hasEnded != (true, true) else { return }
            while (before.isEmpty, after.isEmpty) == hasEnded, page.count < PageLimit().items {
                let order: Int =
                    before.first.map { old in after.first.map { old.key.compareBytes(to: $0.key) } ?? -1 } ?? 1
                let old: ListedKey? = order <= 0 ? before.popFirst() : nil
                let later: ListedKey? = order >= 0 ? after.popFirst() : nil
                let key: [UInt8] = old?.key ?? later?.key ?? []
                let difference: KeyDifference = KeyDifference(key, in: keys.space, from: old?.state, to: later?.state)
                compared += 1
                if difference.isUnchanged { continue }
                if order != 0, try await order > 0 ? omits(key) : new.omits(key) { continue }
                page.append(difference)
            }
        } while try await body(page, compared)
    }
}

extension KeySelection {
    /// Calls `body` with the rest of the selection, until it returns no key at which the next page starts.
    package func visitPages(_ body: (KeySelection) async throws -> [UInt8]?) async rethrows {
        var rest: KeySelection? = self
        while let keys = rest { rest = try await body(keys).map(resuming) }
    }
}
