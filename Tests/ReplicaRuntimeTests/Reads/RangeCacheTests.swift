import MVCC
import NIOCore
import Testing

@testable import ReplicaRuntime

@Suite("Range cache")
struct RangeCacheTests {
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
        cache.insert(ByteBuffer(string: "a"), to: request("/a/"))
        cache.insert(ByteBuffer(string: "b"), to: request("/b/"))
        #expect(cache.find(request("/a/")) == ByteBuffer(string: "a"))
        #expect(cache.find(request("/a/", limit: 5)) == nil, "a different request")
        cache.invalidate([event("/c/1"), event("/a/1")])
        #expect(cache.find(request("/a/")) == nil)
        #expect(cache.find(request("/b/")) == ByteBuffer(string: "b"))
        cache.clear()
        #expect(cache.find(request("/b/")) == nil)
    }

    @Test("The cache is bounded in bytes and entries, and does not store reads of an old revision")
    func cacheIsBoundedAndSkipsOldRevisions() {
        var cache = RangeCache()
        let large = ByteBuffer(repeating: 1, count: RangeCache.maxBytes / 4)
        for name in ["/a", "/b", "/c", "/d", "/e"] { cache.insert(large, to: request(name)) }
        #expect(cache.find(request("/a")) == nil && cache.find(request("/b")) != nil && cache.find(request("/e")) != nil)
        cache.insert(ByteBuffer(repeating: 1, count: RangeCache.maxBytes + 1), to: request("/f"))
        #expect(cache.find(request("/f")) == nil && cache.find(request("/e")) != nil)
        for number in 0..<RangeCache.maxEntries { cache.insert(ByteBuffer(string: "x"), to: request("/\(number)")) }
        #expect(cache.find(request("/e")) == nil)
        var old = request("/old")
        old.revision = 3
        cache.insert(ByteBuffer(string: "x"), to: old)
        #expect(cache.find(old) == nil)
    }
}
