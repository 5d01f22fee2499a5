import FoundationEssentials
import History

extension Inspect {
    /// A page of the existing v2 nodes, in byte order.
    package struct Keys: Codable, Sendable {
        /// As the differences from an empty store.
        private let nodes: Differences
        /// The state that this page shows. The next one may show a later state.
        package let position: HistoryPosition

        package init(
            _ keys: [(key: [UInt8], state: KeyState?)], next: [UInt8]?, at position: HistoryPosition,
            permissions: Permissions?
        ) {
            let differences: [KeyDifference] = keys.map { KeyDifference($0.key, in: .v2, from: nil, to: $0.state) }
            nodes = Differences(
                DifferencePage(differences: differences, next: next), permissions: permissions)
            self.position = position
        }

        package var permissions: Permissions? { nodes.permissions }
        /// Nil if it is malformed.
        package var page: DifferencePage? { nodes.page(in: .v2) }
    }
}
