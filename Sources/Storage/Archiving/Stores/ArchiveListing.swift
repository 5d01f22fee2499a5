import Algorithms
import StateStore
import StorageFiles

/// The names in one directory of an archive, as listed at one moment.
///
/// Three members upload 150,000 files a month, so each name is parsed as it arrives, and its text is not kept.
package struct ArchiveListing: Sendable {
    package struct Entry: Hashable, Sendable {
        package let file: HistoryFile
        /// 0 if the store does not list sizes.
        package var bytes = 0
        /// Whether its storage class cannot be read until the file has been retrieved, as S3's `GLACIER`.
        package var isCold = false
    }

    private var entries: [Timeline?: [Entry]] = [:]
    /// The names that are not those of a segment or a base snapshot. A remote's directories end with a slash.
    package private(set) var otherNames: Set<String> = []

    /// - Parameter fill: Passes each name to its argument, in any order.
    package init(
        _ fill: (_ add: (_ name: String, _ bytes: Int, _ isCold: Bool) -> Void) throws(StorageError) -> Void
    ) throws(StorageError) {
        try fill { add($0, bytes: $1, isCold: $2) }
        sort()
    }

    package init(names: some Sequence<String>) {
        for name in names { add(name, bytes: 0, isCold: false) }
        sort()
    }

    private mutating func add(_ name: String, bytes: Int, isCold: Bool) {
        if let file = HistoryFile(name: name) {
            entries[file.prefix, default: []].append(Entry(file: file, bytes: bytes, isCold: isCold))
        } else {
            otherNames.insert(name)
        }
    }

    private mutating func sort() {
        for index in entries.indices { entries.values[index].sort { $0.file.isOrdered(before: $1.file) } }
    }

    /// The values of `HistoryFile.prefix` that occur.
    var prefixes: [Timeline?] { Array(entries.keys) }
    var count: Int { entries.values.reduce(otherNames.count) { $0 + $1.count } }

    /// The files with one prefix, in the order of the log.
    package subscript(prefix: Timeline?) -> [Entry] { entries[prefix] ?? [] }

    /// The files with the prefix of `file`, from that one on.
    func entries(from file: HistoryFile) -> ArraySlice<Entry> {
        let all = self[file.prefix]
        return all[all.partitioningIndex { !$0.file.isOrdered(before: file) }...]
    }

    /// Nil if the file is not listed.
    func entry(for file: HistoryFile) -> Entry? { entries(from: file).first.flatMap { $0.file == file ? $0 : nil } }

    /// Whether it has a segment or a base snapshot that the other listing lacks.
    package func hasFiles(missingFrom other: ArchiveListing) -> Bool {
        entries.contains { prefix, own in
            var others = other[prefix][...]
            return own.contains { entry in
                while others.first?.file.isOrdered(before: entry.file) == true { others.removeFirst() }
                return others.first?.file != entry.file
            }
        }
    }
}

extension HistoryFile {
    /// The order of the log. A base snapshot precedes the segment that continues it.
    func isOrdered(before other: HistoryFile) -> Bool {
        (start, end, member, isCompressed ? 1 : 0, isOpen ? 1 : 0)
            < (other.start, other.end, other.member, other.isCompressed ? 1 : 0, other.isOpen ? 1 : 0)
    }
}

/// How far the files of one timeline reach, according to their names.
struct ListedExtent {
    private(set) var end: UInt64 = 0
    /// The last index that follows a base snapshot, or the first entry, without a gap.
    private(set) var restorableEnd: UInt64?
    /// The index of the newest base snapshot; 0 without one.
    private(set) var base: UInt64 = 0

    /// - Parameter files: In the order of the log.
    init(_ files: some Sequence<HistoryFile>) {
        var isRestorable = true
        for file in files {
            isRestorable = file.isBase || isRestorable && file.start <= end
            end = max(end, min(file.end, UInt64(Int64.max)))
            if isRestorable { restorableEnd = end }
            if file.isBase { base = file.end }
        }
    }
}
