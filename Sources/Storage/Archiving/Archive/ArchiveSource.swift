import DequeModule
import HistoryStore
import StateStore
import StateTransfer
import StorageFiles

/// Makes the files of an archive readable by SQLite: fetches and decompresses each on demand, in bounded temporary
/// space.
///
/// `@unchecked Sendable`: it is confined to one thread, like the readers that share it.
package final class ArchiveSource: HistoryFileSource, @unchecked Sendable {
    /// Temporary files. The oldest are removed before another is added; one that SQLite has open stays readable.
    private final class Cache {
        private var paths: [String: String] = [:]
        private var order: Deque<(key: String, bytes: Int)> = []
        private var bytes = 0

        func path(for key: String, maxBytes: Int, create: () throws(StorageError) -> String) throws(StorageError)
            -> String
        {
            // A replay takes its base snapshot away.
            if let path = paths[key], !FileOperations.isAbsent(path) { return path }
            try trim(to: maxBytes)
            let path = try create()
            let size = FileOperations.size(path) ?? 0
            bytes = bytes + size
            paths[key] = path
            order.append((key, size))
            return path
        }

        func contains(_ key: String) -> Bool { paths[key] != nil }

        func remove(_ key: String) throws(StorageError) {
            guard let path = paths.removeValue(forKey: key) else { return }
            try FileOperations.remove(path)
            if let offset = order.firstIndex(where: { $0.key == key }) { bytes -= order.remove(at: offset).bytes }
        }

        func trim(to maxBytes: Int) throws(StorageError) {
            while bytes > maxBytes, let oldest = order.popFirst() {
                bytes -= oldest.bytes
                if let path = paths.removeValue(forKey: oldest.key) { try FileOperations.remove(path) }
            }
        }
    }

    /// A command that has failed for this many files in a row is taken to be broken, and is not run for thousands more.
    /// Each timeline counts alone, because an old one may have another key or be in cold storage.
    private static let maxFailedFetches = 10
    private static let maxBatchFiles = 2000

    let cancellation: CancellationToken
    package let store: any ArchiveReader
    /// A store other than a directory is listed only once.
    private var remoteListing: ArchiveListing?
    private var knownRecords: RemoteListing?
    private let scratchPrefix: String?
    private let maxSegmentBytes: Int
    private var scratch: ScratchDirectory?
    private var scratchFiles = 0
    private let downloads = Cache(), segments = Cache(), bases = Cache()
    private var failedFetches: [Timeline?: [StorageError]] = [:]
    /// The segments that may be fetched before they are read.
    private var expected: Set<HistoryFile> = []

    /// - Parameters:
    ///   - store: The default reads any local directory.
    ///   - listing: The store's, if the caller has just listed it.
    ///   - scratchPrefix: See `ScratchDirectory.init`. Nothing is created until it is needed.
    package init(
        _ store: (any ArchiveReader)? = nil, listing: ArchiveListing? = nil, scratchPrefix: String? = nil,
        maxSegmentBytes: Int = 32 << 20, cancellation: CancellationToken = CancellationToken()
    ) {
        self.store = store ?? DirectoryStore("/")
        remoteListing = listing
        self.scratchPrefix = scratchPrefix
        self.maxSegmentBytes = maxSegmentBytes
        self.cancellation = cancellation
    }

    /// Whether the files must be fetched.
    package var isRemote: Bool { !store.isLocal }

    /// The timelines according to the records. Nil unless the store is a remote of rclone that has been listed.
    package var records: RemoteListing? {
        if knownRecords == nil, store.hasRecords { knownRecords = remoteListing.map(RemoteListing.init) }
        return knownRecords
    }

    /// Announces files that are about to be read in the order of the log, perhaps more than once.
    func expect(_ files: some Sequence<HistoryFile>) {
        if store.hasRecords { expected.formUnion(files.lazy.filter { !$0.isBase }) }
    }

    /// Frees what is kept for a file that will not be read again.
    func release(_ file: HistoryFile, in directory: String) throws(StorageError) {
        expected.remove(file)
        for cache in [downloads, segments] { try cache.remove(directory + "/" + file.name) }
    }

    package func list(_ directory: String) throws(StorageError) -> ArchiveListing {
        if let remoteListing { return remoteListing }
        let listing = try store.list(directory, cancellation)
        if isRemote { remoteListing = listing }
        return listing
    }

    /// Runs reads that the caller can do without, so that their failures do not make the store look broken.
    func tolerating<Value>(_ prefix: Timeline?, _ body: () throws(StorageError) -> Value) throws(StorageError) -> Value
    {
        let known = failedFetches.removeValue(forKey: prefix)
        defer { failedFetches[prefix] = known }
        return try body()
    }

    /// Throws if no further file of the timeline can be read, so that the files are not taken for corrupt.
    func requireWorking(for prefix: Timeline?) throws(StorageError) {
        guard !cancellation.isCancelled else { throw .failed("reading the archive was cancelled") }
        if let errors = failedFetches[prefix], errors.count >= Self.maxFailedFetches { throw errors[0] }
    }

    /// An unused path in the scratch directory.
    func makeScratchPath() throws(StorageError) -> String {
        let directory = if let scratch { scratch } else { try ScratchDirectory(prefix: scratchPrefix) }
        scratch = directory
        scratchFiles = scratchFiles + 1
        return "\(directory.path)/\(scratchFiles)"
    }

    package func plainPath(of file: HistoryFile, in directory: String) throws(StorageError) -> String {
        let path = directory + "/" + file.name
        return if file.isCompressed { try decompress(file, at: path) } else { try fetch(file, at: path) }
    }

    private func decompress(_ file: HistoryFile, at path: String) throws(StorageError) -> String {
        let (cache, maxBytes) = file.isBase ? (bases, 0) : (segments, min(maxSegmentBytes, maxSideBytes))
        return try cache.path(for: path, maxBytes: maxBytes) { () throws(StorageError) in
            if file.isBase { try downloads.trim(to: maxSideBytes) }
            let stored = try fetch(file, at: path)
            let copy = try makeScratchPath()
            try BackupFile.reportingErrors(path, inPlaceOf: stored) { () throws(StorageError) in
                try Zstd.decompress(stored, to: copy, cancellation)
            }
            try downloads.trim(to: maxDownloadBytes)
            return copy
        }
    }

    /// A file is read more than once, so downloads are kept while they take at most a quarter of the space.
    private var maxDownloadBytes: Int { (scratch.flatMap { FileOperations.freeBytes($0.path) } ?? .max) / 3 }

    /// The size of each cache beside a base snapshot and its download, which may take four fifths of the volume.
    private var maxSideBytes: Int {
        guard isRemote, let scratch else { return .max }
        return (FileOperations.volumeBytes(scratch.path) ?? .max) / 40
    }

    /// Fetches an expected segment together with those that follow it. A file that does not arrive is left to `fetch`,
    /// which reports the reason.
    private func fetchBatch(from file: HistoryFile, in directory: String) throws(StorageError) {
        func key(_ file: HistoryFile) -> String { directory + "/" + file.name }
        guard let remoteListing, expected.contains(file), !downloads.contains(key(file)) else { return }
        try requireWorking(for: file.prefix)
        let target = try makeScratchPath()
        let maxBytes = maxDownloadBytes / 2
        var batch: [ArchiveListing.Entry] = []
        var bytes = 0
        for entry in remoteListing.entries(from: file)
        where expected.contains(entry.file) && !downloads.contains(key(entry.file)) {
            guard entry.bytes <= maxBytes - bytes else { break }
            batch.append(entry)
            bytes += entry.bytes
            if batch.count == min(Self.maxBatchFiles, expected.count) { break }
        }
        guard batch.count > 1 else { return }
        try downloads.trim(to: 2 * maxBytes - bytes)
        store.prefetch(batch, into: target, cancellation)
        for entry in batch {
            let copy = target + "/" + entry.file.name
            if FileOperations.size(copy) == entry.bytes {
                _ = try downloads.path(for: key(entry.file), maxBytes: .max) { () throws(StorageError) in copy }
            } else {
                expected.remove(entry.file)
                try FileOperations.remove(copy)
            }
        }
    }

    private func fetch(_ file: HistoryFile, at path: String) throws(StorageError) -> String {
        guard isRemote else { return path }
        let directory = String(path.dropLast(file.name.count + 1))
        try fetchBatch(from: file, in: directory)
        return try downloads.path(for: path, maxBytes: maxDownloadBytes) { () throws(StorageError) in
            try requireWorking(for: file.prefix)
            let copy = try makeScratchPath()
            let entry = remoteListing?.entry(for: file) ?? ArchiveListing.Entry(file: file)
            do throws(StorageError) { _ = try store.fetch(entry, in: directory, scratch: copy, cancellation) } catch {
                try? FileOperations.remove(copy)
                failedFetches[file.prefix, default: []].append(error)
                throw error
            }
            failedFetches[file.prefix] = nil
            return copy
        }
    }
}
