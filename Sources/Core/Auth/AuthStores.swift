/// The users and roles of both APIs. As in etcd, each API has its own, and its own switch for authentication.
package struct AuthStores: Equatable, Sendable {
    package var v2: V2AuthStore
    package var v3: V3AuthStore
    /// Empty before format 2.
    package var readers: Readers = Readers()

    package init(v2: V2AuthStore = V2AuthStore(), v3: V3AuthStore = V3AuthStore()) {
        self.v2 = v2
        self.v3 = v3
    }
}
