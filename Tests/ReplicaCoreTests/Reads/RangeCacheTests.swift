import MVCC
import Testing

@testable import ReplicaCore

@Suite("Range cache")
struct RangeCacheTests {
    private struct Body: EncodedBytes, Equatable {
        let name: String
        let readableBytes: Int

        init(_ name: String, readableBytes: Int = 1) { (self.name, self.readableBytes) = (name, readableBytes) }
    }

    private func request(_ prefix: String, limit: Int64 = 0) -> RangeRequest {
        var request = RangeRequest(KeyRange(Array(prefix.utf8), .before(Array(prefix.utf8) + [0xff])))
        request.limit = limit
        return request
    }

    private func event(_ key: String) -> MVCCEvent {
        MVCCEvent(KeyValue(key: Array(key.utf8), modified: 5))
    }

    @Test("A response stays cached until a key in its range changes")
    func responseIsCachedUntilItsRangeChanges() {
        var cache = RangeCache()
        cache.insert(Body("a"), to: request("/a/"))
        cache.insert(Body("b"), to: request("/b/"))
        #expect(cache.find(request("/a/")) as? Body == Body("a"))
        #expect(cache.find(request("/a/", limit: 5)) == nil, "a different request")
        cache.invalidate([event("/c/1"), event("/a/1")])
        #expect(cache.find(request("/a/")) == nil)
        #expect(cache.find(request("/b/")) as? Body == Body("b"))
        cache.clear()
        #expect(cache.find(request("/b/")) == nil)
    }

    @Test("The cache is bounded in bytes and entries, and does not store reads of an old revision")
    func cacheIsBoundedAndSkipsOldRevisions() {
        var cache = RangeCache()
        let large = Body("large", readableBytes: RangeCache.maxBytes / 4)
        for name in ["/a", "/b", "/c", "/d", "/e"] { cache.insert(large, to: request(name)) }
        #expect(cache.find(request("/a")) == nil && cache.find(request("/b")) != nil && cache.find(request("/e")) != nil)
        cache.insert(Body("large", readableBytes: RangeCache.maxBytes + 1), to: request("/f"))
        #expect(cache.find(request("/f")) == nil && cache.find(request("/e")) != nil)
        for number in 0..<RangeCache.maxEntries { cache.insert(Body("x"), to: request("/\(number)")) }
        #expect(cache.find(request("/e")) == nil)
        var old = request("/old")
        old.revision = 3
        cache.insert(Body("x"), to: old)
        #expect(cache.find(old) == nil)
    }
}
