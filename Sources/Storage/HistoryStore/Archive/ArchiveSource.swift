import StateStore
import StateTransfer
import StorageFiles

/// Makes the files of an archive readable by SQLite: fetches and decompresses each on demand, in bounded temporary
/// space.
///
/// `@unchecked Sendable`: it is confined to one thread, like the readers that share it.
package final class ArchiveSource: @unchecked Sendable {
    /// An archive that only `--restore-command` or rclone can read.
    package struct Remote {
        package let names: [String]
        /// Set for `--archive-remote`, whose files can be fetched in batches, and removed.
        var rclone: Rclone?
        var sizes: [String: Int] = [:]
        let fetch: (_ name: String, _ path: String) throws(StorageError) -> Void

        /// - Parameter names: The stored names. `fetch` gets them without a suffix that the archive command has added.
        package init(names: [String], fetch: @escaping (_ name: String, _ path: String) throws(StorageError) -> Void) {
            let original = names.map { name in
                guard !name.hasSuffix(".zst"), let file = HistoryFile(extendedName: name) else { return name }
                return name.hasPrefix(file.compressed.name) ? file.compressed.name : file.name
            }
            self.names = Set(original).sorted()
            self.fetch = fetch
        }
    }

    /// Temporary files. The oldest are removed before another is added; one that SQLite has open stays readable.
    private final class Cache {
        private var paths: [String: String] = [:]
        private var order: ArraySlice<(key: String, bytes: Int)> = []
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
    private let remote: Remote?
    private let scratchPrefix: String?
    private let maxSegmentBytes: Int
    private var scratch: ScratchDirectory?
    private var scratchFiles = 0
    private let downloads = Cache(), segments = Cache(), bases = Cache()
    private var failedFetches: [Timeline?: [StorageError]] = [:]
    /// The names of the segments that may be fetched before they are read.
    private var expected: Set<String> = []

    /// - Parameter scratchPrefix: See `ScratchDirectory.init`. Nothing is created until it is needed.
    package init(
        remote: Remote? = nil, scratchPrefix: String? = nil, maxSegmentBytes: Int = 32 << 20,
        cancellation: CancellationToken = CancellationToken()
    ) {
        self.remote = remote
        self.scratchPrefix = scratchPrefix
        self.maxSegmentBytes = maxSegmentBytes
        self.cancellation = cancellation
    }

    package var isRemote: Bool { remote != nil }
    package var rclone: Rclone? { remote?.rclone }

    /// Announces files that are about to be read in the order of the log, perhaps more than once.
    func expect(_ files: [HistoryFile]) {
        if rclone != nil { expected.formUnion(files.filter { !$0.isBase }.map(\.name)) }
    }

    package func list(_ directory: String) throws(StorageError) -> [String] {
        if let remote { remote.names } else { try FileOperations.list(directory) }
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

    /// Runs `body` with the path of the plain SQLite file. Errors name the file in the archive.
    func read<Value>(_ file: HistoryFile, in directory: String, _ body: (String) throws(StorageError) -> Value)
        throws(StorageError) -> Value
    {
        let path = directory + "/" + file.name
        let plain = if file.isCompressed { try decompress(file, at: path) } else { try fetch(file, at: path) }
        return try BackupFile.reportingErrors(path, inPlaceOf: plain) { () throws(StorageError) in try body(plain) }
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
        guard let remote, let rclone, expected.contains(file.name), !downloads.contains(directory + "/" + file.name)
        else { return }
        try requireWorking(for: file.prefix)
        let target = try makeScratchPath()
        let maxBytes = maxDownloadBytes / 2
        var names: [String] = []
        var bytes = 0
        let first = file.name
        for name in remote.names.drop(while: { $0 != first })
        where expected.contains(name) && !downloads.contains(directory + "/" + name) {
            guard let size = remote.sizes[name], size <= maxBytes - bytes, names.count < Self.maxBatchFiles else {
                break
            }
            names.append(name)
            bytes += size
        }
        guard names.count > 1 else { return }
        try downloads.trim(to: 2 * maxBytes - bytes)
        try? rclone.download(names, bytes: bytes, into: target)
        for name in names {
            let copy = target + "/" + name
            if FileOperations.size(copy) == remote.sizes[name] {
                _ = try downloads.path(for: directory + "/" + name, maxBytes: .max) { () throws(StorageError) in copy }
            } else {
                expected.remove(name)
                try FileOperations.remove(copy)
            }
        }
    }

    private func fetch(_ file: HistoryFile, at path: String) throws(StorageError) -> String {
        guard let remote else { return path }
        try fetchBatch(from: file, in: String(path.dropLast(file.name.count + 1)))
        return try downloads.path(for: path, maxBytes: maxDownloadBytes) { () throws(StorageError) in
            try requireWorking(for: file.prefix)
            let copy = try makeScratchPath()
            do throws(StorageError) {
                try remote.fetch(file.name, copy)
                guard FileOperations.size(copy) ?? 0 > 0 else {
                    throw .failed(rclone == nil ? "the command wrote nothing to %p" : "it is empty")
                }
            } catch {
                try? FileOperations.remove(copy)
                let suspect = rclone == nil ? "--restore-command" : "the store and rclone's configuration"
                let failure = StorageError.failed("cannot fetch \(file.name): \(error); check \(suspect)")
                failedFetches[file.prefix, default: []].append(failure)
                throw failure
            }
            failedFetches[file.prefix] = nil
            return copy
        }
    }
}
