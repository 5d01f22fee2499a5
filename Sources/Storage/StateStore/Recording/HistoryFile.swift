import Raft
import StorageFiles

/// The name of a file in `member/history` or in a timeline of an archive. Names sort by log index.
///
///     log-FIRST-LAST-MEMBER.db       a closed segment, which never changes
///     log-FIRST-openN-MEMBER.db      a segment that is being written, or waits to be closed
///     base-INDEX-MEMBER.db           a base snapshot: a backup of the state at INDEX
///
/// In an archive the name ends in `.db.zst`, unless an operator has decompressed the file.
/// `--archive-command` gets the name with the prefix `TIMELINE.`, so that one directory can hold several timelines.
package struct HistoryFile: Hashable, Sendable {
    package enum Kind: Hashable, Sendable {
        case segment(first: UInt64, last: UInt64)
        /// A restart applies some entries again, so several open segments may have the same first index.
        case openSegment(first: UInt64, attempt: Int)
        case base(index: UInt64)
    }

    package let kind: Kind
    /// The member that wrote the file.
    package let member: MemberID

    package let prefix: Timeline?
    package let isCompressed: Bool

    package init(_ kind: Kind, member: MemberID, prefix: Timeline? = nil, isCompressed: Bool = false) {
        self.kind = kind
        self.member = member
        self.prefix = prefix
        self.isCompressed = isCompressed
    }

    package var compressed: HistoryFile { HistoryFile(kind, member: member, prefix: prefix, isCompressed: true) }
    package var decompressed: HistoryFile { HistoryFile(kind, member: member, prefix: prefix) }

    /// Returns nil for any other name, including those of journals and partial copies.
    package init?(name: String) {
        let isCompressed = name.hasSuffix(".zst")
        let sections = name.split(separator: ".").dropLast(isCompressed ? 2 : 1)
        let prefix = sections.dropLast().last.flatMap { Timeline(String($0)) }
        let parts = sections.last?.split(separator: "-") ?? []
        guard parts.count >= 3, let index = UInt64(parts[1]), index <= Int64.max,
            let member = MemberID(hex: String(parts[parts.count - 1]))
        else { return nil }
        if parts[0] == "base" {
            self.init(.base(index: index), member: member, prefix: prefix, isCompressed: isCompressed)
        } else if index > 0, let last = UInt64(parts[2]), last >= index {
            self.init(.segment(first: index, last: last), member: member, prefix: prefix, isCompressed: isCompressed)
        } else if index > 0, let attempt = Int(parts[2].dropFirst(4)) {
            self.init(.openSegment(first: index, attempt: attempt), member: member, prefix: prefix)
        } else {
            return nil
        }
        guard self.name == name else { return nil }
    }

    /// Recognizes a file that is encrypted or in another format, such as `log-….db.gz`. Returns nil for unfinished
    /// copies and for files that were set aside.
    package init?(extendedName name: String) {
        guard let suffix = name.firstRange(of: ".db."), !name.hasSuffix(".db.zst"),
            ![".partial", ".rejected", ".corrupt", "-journal"].contains(where: name.hasSuffix)
        else { return nil }
        self.init(name: name[..<suffix.lowerBound] + ".db")
    }

    /// Gives the file and its journal an unused name that readers ignore, and returns the new path.
    @discardableResult
    package func setAside(in directory: String) throws(StorageError) -> String {
        let old = directory + "/" + name
        var new = old + ".rejected"
        var number = 1
        while FileOperations.exists(new) {
            number += 1
            new = "\(old).\(number).rejected"
        }
        try FileOperations.rename(old, to: new)
        if FileOperations.exists(old + "-journal") { try FileOperations.rename(old + "-journal", to: new + "-journal") }
        return new
    }

    package var name: String {
        func padded(_ index: UInt64) -> String {
            String(repeating: "0", count: max(0, 16 - "\(index)".count)) + "\(index)"
        }
        let prefix = prefix.map { "\($0)." } ?? ""
        let suffix = "-\(member).db" + (isCompressed ? ".zst" : "")
        return switch kind {
        case .segment(let first, let last): prefix + "log-\(padded(first))-\(padded(last))" + suffix
        case .openSegment(let first, let attempt): prefix + "log-\(padded(first))-open\(attempt)" + suffix
        case .base(let index): prefix + "base-\(padded(index))" + suffix
        }
    }

    /// The index of the earliest state that the file describes.
    package var start: UInt64 {
        switch kind {
        case .segment(let first, _), .openSegment(let first, _): first - 1
        case .base(let index): index
        }
    }

    /// The last index that the file has according to its name; the first one for an open segment.
    package var end: UInt64 {
        switch kind {
        case .segment(_, let index), .openSegment(let index, _), .base(let index): index
        }
    }

    package var isBase: Bool { if case .base = kind { true } else { false } }
    package var isOpen: Bool { if case .openSegment = kind { true } else { false } }

    /// The files of a directory, ordered by `start`; empty if it cannot be listed.
    package static func all(in directory: String, prefix: Timeline? = nil) -> [HistoryFile] {
        all(named: FileOperations.names(in: directory), prefix: prefix)
    }

    package static func all(named names: [String], prefix: Timeline? = nil) -> [HistoryFile] {
        names.compactMap(HistoryFile.init(name:)).filter { $0.prefix == prefix }.sorted { $0.start < $1.start }
    }
}
