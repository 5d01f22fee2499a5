import OperatorText

/// Compares two texts by line, with bounded work. The result is always correct, but not minimal for very different
/// texts.
package enum LineDiff {
    private typealias Edit = (mark: Character, text: String)

    /// The lines of each text that are compared at once. Myers' algorithm takes quadratic time and memory at worst.
    private static let windowLines = 400
    /// The limit on the sum of (lines × differences) over all windows. The rest is then shown as removed and added.
    private static let maxWork = 2_000_000

    /// Returns the hunks of a unified diff: each line begins with `@@`, `-`, `+` or a space. Equal texts have none.
    package static func unified(from old: [String], to new: [String], context: Int = 3) -> [String] {
        let edits = edits(from: old[...], to: new[...])
        var hunks: [Range<Int>] = []
        for index in edits.indices where edits[index].mark != " " {
            var start = max(0, index - context)
            if let last = hunks.last, last.upperBound >= start { start = hunks.removeLast().lowerBound }
            hunks.append(start..<min(edits.count, index + context + 1))
        }
        var lines = [String]()
        var added = (old: 0, new: 0)
        for hunk in hunks {
            let counts = (old: edits[hunk].count { $0.mark != "+" }, new: edits[hunk].count { $0.mark != "-" })
            // An empty range is named by the line before it.
            let oldStart = hunk.lowerBound - added.new + min(1, counts.old)
            let newStart = hunk.lowerBound - added.old + min(1, counts.new)
            lines.append("@@ -\(oldStart),\(counts.old) +\(newStart),\(counts.new) @@")
            lines += edits[hunk].map { String($0.mark) + $0.text }
            added = (added.old + hunk.count - counts.new, added.new + hunk.count - counts.old)
        }
        return lines
    }

    /// Cuts a diff to `count` lines of about `length` characters. A long line that replaces another is shown from just
    /// before their first difference.
    static func shortened(_ lines: [String], count: Int, length: Int) -> [String] {
        var result: [String] = []
        var rest: ArraySlice<String> = lines[...]
        while let first = rest.first, result.count < count {
            let removed: ArraySlice<String> = rest.prefix { $0.utf8.first == UInt8(ascii: "-") }
            var added: [String] = Array(rest.dropFirst(removed.count).prefix { $0.utf8.first == UInt8(ascii: "+") })
            var block: [String] = removed.isEmpty && added.isEmpty ? [first] : Array(removed)
            for (offset, (old, new)) in zip(removed, added).prefix(count).enumerated() {
                let common: Int = zip(old.unicodeScalars, new.unicodeScalars).dropFirst().lazy.prefix { $0 == $1 }.count
                { _ in true }
                guard common > length / 2, max(old.utf8.count, new.utf8.count) > length else { continue }
                block[offset] = "-…" + String(old.unicodeScalars.dropFirst(common - length / 20))
                added[offset] = "+…" + String(new.unicodeScalars.dropFirst(common - length / 20))
            }
            result += block + added
            rest = rest.dropFirst(block.count + added.count)
        }
        return result.prefix(count).map { SafeText.shortened($0, to: length) }
    }

    private static func edits(from old: ArraySlice<String>, to new: ArraySlice<String>) -> [Edit] {
        var old = old
        var new = new
        var edits = [Edit]()
        var work = 0
        while !old.isEmpty, !new.isEmpty, work < maxWork {
            var window = compare(Array(old.prefix(windowLines)), Array(new.prefix(windowLines)))
            work += window.count * window.count { $0.mark != " " }
            // The lines after the last match may match lines beyond the window.
            if let last = window.lastIndex(where: { $0.mark == " " }) { window.removeSubrange((last + 1)...) }
            old = old.dropFirst(window.count { $0.mark != "+" })
            new = new.dropFirst(window.count { $0.mark != "-" })
            edits += window
        }
        return edits + old.map { ("-", $0) } + new.map { ("+", $0) }
    }

    private static func compare(_ old: [String], _ new: [String]) -> [Edit] {
        // This is the worst case of the search, and the usual one for binary values and for those of one line.
        if Set(old).isDisjoint(with: new) { return old.map { ("-", $0) } + new.map { ("+", $0) } }
        var removed = Set<Int>()
        var inserted = Set<Int>()
        let difference = new.difference(from: old)
        for case .remove(let offset, _, _) in difference { removed.insert(offset) }
        for case .insert(let offset, _, _) in difference { inserted.insert(offset) }
        var edits = [Edit]()
        var left = 0
        var right = 0
        while left < old.count || right < new.count {
            if removed.contains(left) {
                edits.append(("-", old[left]))
                left += 1
            } else if inserted.contains(right) {
                edits.append(("+", new[right]))
                right += 1
            } else {
                edits.append((" ", old[left]))
                left = left + 1
                right = right + 1
            }
        }
        return edits
    }
}
