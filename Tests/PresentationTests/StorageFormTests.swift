import Foundation
import Kubernetes
import Presentation
import Testing

@Suite("Objects in old and new forms of storage")
struct StorageFormTests {
    private let key = bytes("/registry/secrets/shop/db")
    /// A Secret in JSON with the data `a: hunter`, compressed with Python's zlib.
    private let compressed = [UInt8](
        Data(
            base64Encoded:
                "AGs4cwH1vjWHUqtWSizIDEstKs7Mz1OyUiozVNJRys7MSwGyg1OTi1JLgPzc1JLElMSSRCWraqW8xNxUoFxKklKtjhJMEEgo"
                + "ZZTmlaQWKdXWAgA=") ?? Data())
    /// The same with a right checksum, and a length that is too small by one.
    private let understated = [UInt8](
        Data(
            base64Encoded:
                "AGs4cwHtavCBUatWSizIDEstKs7Mz1OyUiozVNJRys7MSwGyg1OTi1JLgPzc1JLElMSSRCWraqW8xNxUoFxKklKtjhJMEEgo"
                + "ZZTmlaQWKdXWAgA=") ?? Data())
    private let cbor = [0xd9, 0xd9, 0xf7] + bytes("hunter")

    @Test func compressedObjectIsDecoded() throws {
        #expect(ObjectMetadata(compressed)?.name == "db")
        let object = try #require(KubernetesObject(compressed, options: .init(showsSecrets: true)))
        #expect(object.tree.member("data")?.line == #"{"a":"hunter"}"#)
        #expect(ValueDisplay(compressed, of: key).text.contains("(hidden)"))
    }

    @Test func damagedFrameIsNotDecoded() {
        #expect(ObjectMetadata(understated) == nil)
        for position in compressed.indices {
            var damaged = compressed
            damaged[position] ^= 1
            #expect(ObjectMetadata(damaged) == nil && ObjectMetadata(Array(compressed[..<position])) == nil)
        }
    }

    @Test func secretThatCannotBeDecodedIsHidden() {
        for value in [cbor, understated, bytes("hunter")] {
            #expect(
                ValueDisplay(value, of: key).format == .hidden && !ValueDisplay(value, of: key).text.contains("hunter"))
        }
        #expect(ValueDisplay(cbor, of: bytes("/tenant/secrets/shop/db")).format == .hidden)
        #expect(ValueDisplay(cbor, of: key, options: .init(showsSecrets: true)).text.contains("hunter"))
        #expect(ValueDisplay(bytes("hunter"), of: bytes("/app/secrets/shop/db")).text.contains("hunter"))
    }

    @Test func obstacleIsNamedForObjectsOnly() {
        #expect(StoredValue.obstacle(to: cbor, at: key) == "stored as CBOR")
        #expect(StoredValue.obstacle(to: bytes("k8s:enc:aesgcm:v1:k:x"), at: key) == "encrypted at rest")
        #expect(StoredValue.obstacle(to: bytes("text"), at: bytes("/config/a")) == nil)
    }

    @Test func removedFieldOfTheMetadataIsDropped() throws {
        let object = try #require(KubernetesObject(stored(kind: "ConfigMap", field(1, field(1, "a"), field(15, "")))))
        #expect(object.tree.member("metadata")?.line == #"{"name":"a"}"#)
    }
}
