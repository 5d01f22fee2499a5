import GoCompat
import History

extension ChangeFilter {
    package struct UnknownAction: Error, CustomStringConvertible {
        let name: String

        package var description: String {
            "\(GoFormat.quoted(name)) is not an action; use one of "
                + ChangeAction.allCases.map(\.name).joined(separator: ", ")
        }
    }

    /// Parses the flags of the `history` commands.
    ///
    /// - Parameters:
    ///   - names: Each is the name of an action, or several that are separated by commas.
    ///   - excluded: Prefixes, in either store.
    package init(actions names: [String], users: [String], excluded: [String]) throws(UnknownAction) {
        var actions: [ChangeAction] = []
        for name in names.flatMap({ $0.split(separator: ",", omittingEmptySubsequences: false) }) {
            guard let action = ChangeAction.allCases.first(where: { $0.name == name }) else {
                throw UnknownAction(name: String(name))
            }
            actions.append(action)
        }
        let keys: [KeySelection] = excluded.flatMap { KeySpace.allCases.map(KeyArgument($0, isPrefix: true).keys) }
        self.init(actions: actions, users: users.map { Array($0.utf8) }, excluded: keys)
    }
}
