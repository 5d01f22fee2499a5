/// The state of a key at one revision (etcd's `mvccpb.KeyValue`).
package struct KeyValue: Equatable, Sendable {
    package var key: [UInt8]
    /// Empty if the value was not requested.
    package var value: [UInt8]
    /// etcd's `create_revision`. A deletion ends a generation of the key, and the next put starts a new one.
    package var created: Int64
    /// etcd's `mod_revision`: the revision that wrote this state.
    package var modified: Int64
    /// 1 at creation, incremented by each put.
    package var version: Int64
    /// The ID of the attached lease, or 0 for none.
    package var lease: Int64

    /// The approximate memory footprint.
    package var bytes: Int { key.count + value.count + Self.overheadBytes }
    static var overheadBytes: Int { 128 }

    package init(
        key: [UInt8], value: [UInt8] = [], created: Int64 = 0, modified: Int64 = 0, version: Int64 = 0, lease: Int64 = 0
    ) {
        self.key = key
        self.value = value
        self.created = created
        self.modified = modified
        self.version = version
        self.lease = lease
    }

    package func with(value keepsValue: Bool) -> KeyValue {
        var state = self
        if !keepsValue { state.value = [] }
        return state
    }
}

/// One change to one key. A revision can contain many events, in the order in which they were applied.
package struct MVCCEvent: Equatable, Sendable {
    /// The state after the change. For a deletion, only `key` and `modified` are meaningful.
    package var state: KeyValue
    package var isDeletion: Bool
    /// The state before the change; nil if there was none, it has been compacted, or it was not loaded.
    package var previous: KeyValue?

    /// Whether the key had a state before the change that `previous` does not show.
    package var lacksPrevious: Bool { (isDeletion || state.version > 1) && previous == nil }

    package init(_ state: KeyValue, isDeletion: Bool = false, previous: KeyValue? = nil) {
        self.state = state
        self.isDeletion = isDeletion
        self.previous = previous
    }
}
