/// The order in which objects are written back, so that Kubernetes' controllers neither delete nor replace them.
///
/// Namespaces and CRDs come first, owners before their dependents, and encrypted values last, because their owners are
/// unknown. See docs/architecture/undelete.md.
package struct WriteOrder {
    /// An owner and its dependents, owners first. They belong in one transaction: a controller that sees the owner
    /// alone creates new dependents.
    package typealias Family = [Int]

    /// The contents of a namespace or a CRD are in a later stage than it. The numbers are positions in the given array.
    package let stages: [[Family]]

    /// All positions in order.
    package var positions: [Int] { stages.flatMap { $0.joined() } }

    package init(_ nodes: [ObjectNode]) {
        let index = ObjectIndex(nodes)
        var owners = nodes.map(index.owners)
        var containers = nodes.map(index.containers)
        var stage = nodes.map { $0.key.isContainer ? 0 : $0.metadata == nil ? nodes.count + 1 : 1 }
        for position in nodes.indices where nodes[position].key.isNamespaceDefault && !containers[position].isEmpty {
            owners[position] = owners[position] + containers[position]
            containers[position] = []
            stage[position] = 0
        }
        let sorted = Self.sortTopologically(parents: zip(owners, containers).map(+))
        for position in sorted {
            for owner in owners[position] { stage[position] = max(stage[position], stage[owner]) }
            for container in containers[position] { stage[position] = max(stage[position], stage[container] + 1) }
        }
        let families = Self.components(of: sorted) { position in
            owners[position].filter { stage[$0] == stage[position] }
        }
        // The token controller deletes the Secret of an absent ServiceAccount, and a StatefulSet makes new claims for
        // absent ones. So what others refer to by name precedes the workloads.
        func rank(_ family: Family) -> Int {
            let key = nodes[family[0]].key
            return key.qualifiedResource == "serviceaccounts" ? 0 : key.holdsData ? 1 : 2
        }
        stages = Dictionary(grouping: families) { stage[$0[0]] }.sorted { $0.key < $1.key }
            .map { families in (0...2).flatMap { wanted in families.value.filter { rank($0) == wanted } } }
    }

    /// Kahn's algorithm. Owner references may form a cycle, which is broken at one of its members.
    private static func sortTopologically(parents: [[Int]]) -> [Int] {
        var children = parents.map { _ in [Int]() }
        for child in parents.indices { for parent in parents[child] { children[parent].append(child) } }
        var waiting = parents.map(\.count)
        var sorted = parents.indices.filter { waiting[$0] == 0 }
        var firstWaiting = 0
        for next in parents.indices {
            if next == sorted.count {
                while waiting[firstWaiting] <= 0 { firstWaiting += 1 }
                var member = firstWaiting
                var seen = Set<Int>()
                while seen.insert(member).inserted { member = parents[member].first { waiting[$0] > 0 } ?? member }
                waiting[member] = 0
                sorted.append(member)
            }
            for child in children[sorted[next]] {
                waiting[child] -= 1
                if waiting[child] == 0 { sorted.append(child) }
            }
        }
        return sorted
    }

    /// The connected components, by union-find. They keep the order of `sorted`.
    private static func components(of sorted: [Int], links: (Int) -> [Int]) -> [Family] {
        var leaders = Array(sorted.indices)
        func leader(_ start: Int) -> Int {
            var position = start
            while leaders[position] != position {
                leaders[position] = leaders[leaders[position]]
                position = leaders[position]
            }
            return position
        }
        for position in sorted {
            for link in links(position) {
                let own = leader(position)
                let other = leader(link)
                leaders[own] = other
            }
        }
        var members = Dictionary(grouping: sorted, by: leader)
        return sorted.compactMap { members.removeValue(forKey: leader($0)) }
    }
}
