/// The filters of the `history` commands. An empty list excludes nothing.
package struct ChangeFilter: Sendable {
    package let actions: [ChangeAction]
    package let users: [[UInt8]]
    package let excluded: [KeySelection]

    private static let certificateMark = Array(",CN=".utf8)

    package init(actions: [ChangeAction] = [], users: [[UInt8]] = [], excluded: [KeySelection] = []) {
        self.actions = actions
        self.users = users
        self.excluded = excluded
    }

    package var isEmpty: Bool { actions.isEmpty && users.isEmpty && excluded.isEmpty }

    package func includes(_ change: KeyChange) -> Bool {
        (actions.isEmpty || actions.contains(change.action)) && (users.isEmpty || users.contains(Self.user(of: change)))
            && !excluded.contains { $0.space == change.space && $0.contains(change.key) }
    }

    /// Without a user, the name in the client's certificate, which is recorded after its address.
    private static func user(of change: KeyChange) -> [UInt8] {
        if let user = change.user { return user }
        let client = change.client
        let mark = client.indices.first { client[$0...].starts(with: certificateMark) }
        return mark.map { Array(client[($0 + certificateMark.count)...]) } ?? []
    }
}
