import Archiving
import StateStore
import StorageFiles

/// A remote archive on the simulated disk, whose requests fail at random.
///
/// `@unchecked Sendable`: a simulation has one thread.
final class SimulatedBucket: ArchiveStore, @unchecked Sendable {
    /// The raw value is the name in a run's counts.
    enum Fault: String {
        case failedListing = "listings failed"
        case failedDownload = "downloads failed"
        case failedUpload = "uploads failed"
        /// The file has arrived, but the member gets an error.
        case unconfirmedUpload = "uploads unconfirmed"
        /// Only the beginning of the file has arrived.
        case tornUpload = "uploads torn"
        case failedRemoval = "removals failed"
    }

    static let remote = SimulatedArchiver.volume + "/bucket"

    let path: String = SimulatedBucket.remote
    let label: String = "remote"
    let hasRecords: Bool = true
    /// The share of requests that fail. It is 0 while a checker reads.
    var failurePercent = 0.0
    /// Gets each fault, with the path that it concerns.
    var observe: (Fault, _ path: String) -> Void = { _, _ in }
    /// The paths of the files whose last upload was torn.
    private(set) var tornPaths: Set<String> = []
    /// Whether no file can be replaced. Such a bucket shows a file only once all of it has arrived.
    private let isWriteOnce: Bool
    private var random: SimulatedRandom

    init(isWriteOnce: Bool, seed: UInt64) {
        self.isWriteOnce = isWriteOnce
        random = SimulatedRandom(seed: seed)
    }

    private func fail(_ fault: Fault, _ path: String) -> StorageError {
        observe(fault, path)
        return .failed("\(path): \(fault)")
    }

    private func request(_ path: String, orFail fault: Fault, _ cancellation: CancellationToken) throws(StorageError) {
        guard !cancellation.isCancelled else { throw .failed("the request for \(path) was cancelled") }
        if random.happens(failurePercent) { throw fail(fault, path) }
    }

    func list(_ directory: String, _ cancellation: CancellationToken) throws(StorageError) -> ArchiveListing {
        try request(path, orFail: .failedListing, cancellation)
        let names = random.shuffled(try FileOperations.list(path))
        return try ArchiveListing { (add) throws(StorageError) in
            for name in names { add(name, FileOperations.size(path + "/" + name) ?? 0, false) }
        }
    }

    func fetch(
        _ entry: ArchiveListing.Entry, in directory: String, scratch: String, _ cancellation: CancellationToken
    ) throws(StorageError) -> String {
        let source = path + "/" + entry.file.name
        try request(source, orFail: .failedDownload, cancellation)
        try FileOperations.remove(scratch)
        try FileOperations.copy(source, to: scratch)
        return scratch
    }

    func put(
        _ source: String, as name: String, in directory: String, replacing: Bool, _ cancellation: CancellationToken
    ) throws(StorageError) -> Bool {
        let target = path + "/" + name
        guard !cancellation.isCancelled else { throw .failed("the upload of \(name) was cancelled") }
        let faults: [Fault] = [.failedUpload, .unconfirmedUpload] + (isWriteOnce ? [] : [.tornUpload])
        let fault = random.happens(failurePercent) ? random.pick(faults) : nil
        if fault == .failedUpload { throw fail(.failedUpload, target) }
        if FileOperations.exists(target) {
            guard replacing else { return false }
            guard !isWriteOnce else { throw .failed("\(target) cannot be replaced") }
        }
        guard let bytes = SimulatedDisk.files.read(source, 0, FileOperations.size(source) ?? 0) else {
            throw .failed("cannot read \(source)")
        }
        let isTorn = fault == .tornUpload && !bytes.isEmpty
        // The disk may lose power at any point, also after the file has got its name.
        if isTorn { tornPaths.insert(target) }
        try store(isTorn ? Array(bytes.prefix(random.below(bytes.count))) : bytes, as: target)
        if isTorn { throw fail(.tornUpload, target) }
        tornPaths.remove(target)
        if fault != nil { throw fail(.unconfirmedUpload, target) }
        return true
    }

    /// A power loss of the disk leaves the file as it was, or as it is meant to be.
    private func store(_ bytes: [UInt8], as target: String) throws(StorageError) {
        let partial = SimulatedArchiver.volume + "/upload.partial"
        try FileOperations.remove(partial)
        guard SimulatedDisk.files.append(partial, bytes) else { throw .failed("cannot write \(target)") }
        try FileOperations.synchronize(partial)
        try FileOperations.rename(partial, to: target)
    }

    func remove(
        _ files: [HistoryFile], in directory: String, scratch: () throws(StorageError) -> String,
        _ cancellation: CancellationToken
    ) throws(StorageError) {
        for file in files {
            try request(path + "/" + file.name, orFail: .failedRemoval, cancellation)
            try FileOperations.remove(path + "/" + file.name)
            try FileOperations.synchronize(path)
        }
    }
}
