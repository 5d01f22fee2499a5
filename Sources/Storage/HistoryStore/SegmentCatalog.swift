import StateStore
import StorageFiles

/// Lists the segments of a directory. It remembers the headers of closed ones, so a repeated listing opens only new
/// files. Confined to one thread.
package final class SegmentCatalog {
    /// A segment and the directory that has it.
    package struct Item: Sendable {
        package let directory: String
        package let header: SegmentHeader
        /// Keeps a temporary copy in existence.
        private let owner: ScratchDirectory?
        private let source: (any HistoryFileSource)?
        /// A segment that has no file. Its item must stay on the thread that made it.
        private nonisolated(unsafe) var resident: Segment?

        init(inMemory segment: Segment) {
            self.init(directory: ":memory:", header: segment.header)
            resident = segment
        }

        package init(
            directory: String, header: SegmentHeader, owner: ScratchDirectory? = nil,
            source: (any HistoryFileSource)? = nil
        ) {
            self.directory = directory
            self.header = header
            self.owner = owner
            self.source = source
        }

        package var path: String { directory + "/" + header.file.name }

        /// Opens the segment, under its final name if it has been closed since it was listed.
        package func open() throws(StorageError) -> Segment {
            if let resident { return resident }
            do {
                if let segment = try Segment.open(
                    header.file, in: directory, source: source, isChecked: source?.isRemote != true),
                    isExtended(by: segment.header)
                {
                    return segment
                }
            } catch {
                guard header.file.isOpen, !FileOperations.exists(path) else { throw error }
            }
            for file in HistoryFile.all(in: directory)
            where header.file.isOpen && !file.isBase && file.start == header.start.index {
                if let segment = try Segment.open(file, in: directory), isExtended(by: segment.header) {
                    return segment
                }
            }
            throw .removed(file: path)
        }

        private func isExtended(by other: SegmentHeader) -> Bool {
            header.file.isOpen ? other.start == header.start && other.end.index >= header.end.index : other == header
        }
    }

    package struct Listing: Sendable {
        /// Ordered by their first index.
        package var segments: [Item] = []
        package var unreadable: [HistoryDirectory.UnreadableFile] = []
        /// Set if the directory itself could not be read.
        package var failure: StorageError?
    }

    package let directory: String
    private var closed: [HistoryFile: SegmentHeader] = [:]

    private let start: UInt64?

    /// - Parameter start: Leaves out the closed files that end at this index or earlier.
    package init(directory: String, after start: UInt64? = nil) {
        self.directory = directory
        self.start = start
    }

    func includes(_ file: HistoryFile) -> Bool { file.isOpen || start.map { file.end > $0 } ?? true }

    /// Safe while a server writes, closes and removes segments.
    package func list() -> Listing {
        var names: [String]
        do { names = try FileOperations.list(directory) } catch { return Listing(failure: error) }
        var listing = list(names)
        // A file that is renamed meanwhile may be missed under both names.
        for _ in 1...5 {
            let current = FileOperations.names(in: directory)
            if current == names || Set(current).subtracting(names).allSatisfy({ HistoryFile(name: $0)?.isBase ?? true })
            {
                break
            }
            listing = list(current)
            names = current
        }
        return listing
    }

    private func list(_ names: [String]) -> Listing {
        var listing = Listing()
        var stillClosed: [HistoryFile: SegmentHeader] = [:]
        for file in HistoryFile.all(named: names) where !file.isBase && includes(file) {
            do {
                var header = closed[file]
                if header == nil { header = try Segment.open(file, in: directory)?.header }
                guard let header else { continue }
                if !file.isOpen { stillClosed[file] = header }
                listing.segments.append(Item(directory: directory, header: header))
            } catch {
                let isPresent = !FileOperations.isAbsent(directory + "/" + file.name)
                if isPresent { listing.unreadable.append(.init(file: file, error: error)) }
            }
        }
        closed = stillClosed
        return listing
    }
}
