import Background
import StorageFiles
import Synchronization

/// Recent facts about the data directory, for the event loops. Even `stat` can block on a file system that hangs.
final class DirectorySurvey: Sendable {
    struct Facts {
        let stateBytes: Int
        let stateWALBytes: Int
        /// The size of the copies in transit, such as an incoming snapshot.
        let transferBytes: Int
        /// Each is nil if it is unknown.
        let freeBytes: Int?
        let volumeBytes: Int?
        /// Whether the files from before a healing are still kept.
        let hasCorruptFiles: Bool
        /// See `ReplicaCounters.volumes`.
        private(set) var volumes: [(name: String, free: Int, size: Int)] = []

        /// - Parameter walDirectory: Nil if the log is in the data directory.
        fileprivate init(_ directory: DataDirectory, walDirectory: String?) {
            stateBytes = FileOperations.size(directory.stateDatabase) ?? 0
            stateWALBytes = FileOperations.size(directory.stateDatabase + "-wal") ?? 0
            let copies = FileOperations.names(in: directory.transfer).map { directory.transfer + "/" + $0 }
            transferBytes = (copies + [directory.incomingStateDatabase]).compactMap(FileOperations.size).reduce(0, +)
            freeBytes = FileOperations.freeBytes(directory.member)
            volumeBytes = FileOperations.volumeBytes(directory.member)
            hasCorruptFiles = FileOperations.exists(CorruptionMarker(in: directory).keptPath)
            if let freeBytes, let volumeBytes { volumes.append(("data", freeBytes, volumeBytes)) }
            if let walDirectory, let free = FileOperations.freeBytes(walDirectory),
                let size = FileOperations.volumeBytes(walDirectory)
            {
                volumes.append(("wal", free, size))
            }
        }
    }

    private let path: String
    private let walDirectory: String?
    private let facts: Mutex<Facts>
    private let isRefreshing = Atomic<Bool>(false)

    /// Blocks for the first survey.
    init(_ directory: DataDirectory) {
        path = directory.path
        walDirectory = directory.logDirectory == directory.member ? nil : directory.logDirectory
        facts = Mutex(Facts(directory, walDirectory: walDirectory))
    }

    var latest: Facts { facts.withLock { $0 } }

    /// Does nothing while the previous call is still at work, so a hanging disk costs one thread.
    func refresh(createsBallast: Bool) {
        guard !isRefreshing.exchange(true, ordering: .relaxed) else { return }
        BackgroundPool.member.submit { [self] in
            let directory = DataDirectory(path: path)
            if createsBallast, !BallastFile.exists(in: directory) { BallastFile.create(in: directory) }
            let found = Facts(directory, walDirectory: walDirectory)
            facts.withLock { $0 = found }
            isRefreshing.store(false, ordering: .relaxed)
        }
    }
}
