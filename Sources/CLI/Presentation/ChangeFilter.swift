import GoCompat
import History

/// The filters of the `history` commands. An empty list excludes nothing.
package struct ChangeFilter {
    package struct UnknownAction: Error, CustomStringConvertible {
        let name: String

        package var description: String {
            "\(GoFormat.quoted(name)) is not an action; use one of " + ChangeAction.allCases.map(\.name).joined(separator: ", ")
        }
    }

    private var actions: [ChangeAction] = []
    private let users: [[UInt8]]
    private let excluded: [KeySelection]

    /// - Parameters:
    ///   - actions: Each is a name, or several that are separated by commas.
    ///   - excluded: Prefixes, in either store.
    package init(actions: [String], users: [String], excluded: [String]) throws(UnknownAction) {
        self.users = users.map { Array($0.utf8) }
        self.excluded = excluded.flatMap { KeySpace.allCases.map(KeyArgument($0, isPrefix: true).keys) }
        for name in actions.flatMap({ $0.split(separator: ",", omittingEmptySubsequences: false) }) {
            guard let action = ChangeAction.allCases.first(where: { $0.name == name }) else {
                throw UnknownAction(name: String(name))
            }
            self.actions.append(action)
        }
    }

    package var isEmpty: Bool { actions.isEmpty && users.isEmpty && excluded.isEmpty }

    package func includes(_ change: KeyChange) -> Bool {
        (actions.isEmpty || actions.contains(change.action)) && (users.isEmpty || users.contains(Self.user(of: change)))
            && !excluded.contains { $0.space == change.space && $0.contains(change.key) }
    }

    /// Without a user, the name in the client's certificate, which is recorded after its address.
    private static func user(of change: KeyChange) -> [UInt8] {
        change.user ?? change.client.firstRange(of: Array(",CN=".utf8)).map { Array(change.client[$0.upperBound...]) } ?? []
    }
}
