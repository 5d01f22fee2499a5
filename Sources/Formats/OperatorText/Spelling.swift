/// The comparison behind the suggestions for a misspelt flag or command.
package enum Spelling {
    /// The Levenshtein distance, or `Int.max` if the lengths differ by more than 2, so that very long names cost no
    /// time.
    package static func distance(_ left: String, _ right: String) -> Int {
        let left = Array(left)
        let right = Array(right)
        guard abs(left.count - right.count) <= 2 else { return .max }
        var previous = Array(0...right.count)
        for (row, one) in left.enumerated() {
            var current = [row + 1]
            for (column, other) in right.enumerated() {
                let replaced = previous[column] + (one == other ? 0 : 1)
                current.append(min(replaced, previous[column + 1] + 1, current[column] + 1))
            }
            previous = current
        }
        return previous[right.count]
    }
}
