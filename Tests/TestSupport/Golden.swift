import Glibc

/// The data that releases have left in `Tests/Golden`, one directory each. See docs/stability.md.
package enum Golden {
    /// Facts by subject. In a file, each subject is a line, and its facts follow on indented lines.
    package typealias Table = [String: Set<String>]

    package static let root = "/" + #filePath.split(separator: "/").dropLast(2).joined(separator: "/") + "/Golden"

    package static let releases: [String] = {
        var found = glob_t()
        defer { globfree(&found) }
        precondition(glob(root + "/[0-9]*", 0, nil, &found) == 0, "\(root) has no release")
        return (0..<Int(found.gl_pathc)).compactMap {
            found.gl_pathv[$0].map { "\(String(cString: $0).dropFirst(root.count + 1))" }
        }
    }()

    /// The release that `tools/generate/golden` is adding.
    private static let newRelease = getenv("ETCLITE_NEW_GOLDEN").map { String(cString: $0) }

    /// Returns the facts of the table `name` that a release has and `current` lacks. Records the table of a new
    /// release. An older release lacks the tables whose facts are all those of a later one too.
    package static func brokenFacts(_ name: String, _ current: Table, in releases: [String] = releases) throws
        -> [String]
    {
        if let newRelease, releases.contains(newRelease), !Files.exists(path(name, newRelease)) {
            let lines = current.sorted { $0.key < $1.key }.flatMap { [$0.key] + $0.value.sorted().map { "  " + $0 } }
            try Files.write(lines.flatMap { ($0 + "\n").utf8 }, to: path(name, newRelease))
        }
        let recorded = releases.filter { Files.exists(path(name, $0)) }
        precondition(!recorded.isEmpty, "no release has the table \(name)")
        return try recorded.flatMap { release in
            try table(name, of: release).flatMap { subject, facts in
                facts.subtracting(current[subject] ?? []).map { "\(release), \(subject): \($0)" }
            }
        }.sorted()
    }

    /// Returns the subjects of `current` that no release has.
    package static func unrecorded(_ name: String, _ current: Table) throws -> [String] {
        Set(current.keys).subtracting(
            try releases.filter { Files.exists(path(name, $0)) }.flatMap { try table(name, of: $0).keys }
        ).sorted()
    }

    package static func table(_ name: String, of release: String) throws -> Table {
        var table = Table()
        var subject = ""
        for line in String(decoding: try Files.read(path(name, release)), as: UTF8.self).split(separator: "\n") {
            if line.hasPrefix("  ") {
                table[subject, default: []].insert("\(line.dropFirst(2))")
            } else {
                subject = "\(line)"
            }
        }
        return table
    }

    package static func hex(_ bytes: [UInt8]) -> String {
        bytes.map { ($0 < 16 ? "0" : "") + String($0, radix: 16) }.joined()
    }

    /// The numbers of all cases of a stored enumeration.
    package static func numbers<Kind: RawRepresentable<UInt8>>(of _: Kind.Type) -> Set<UInt8> {
        Set((0...UInt8.max).filter { Kind(rawValue: $0) != nil })
    }

    private static func path(_ name: String, _ release: String) -> String { "\(root)/\(release)/\(name).txt" }
}
