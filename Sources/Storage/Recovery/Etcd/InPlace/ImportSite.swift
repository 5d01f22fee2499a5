import Glibc
import StorageFiles

/// The directories of an etcd member, and what an import requires of them apart from the data. Changes nothing.
package struct ImportSite {
    let directory: DataDirectory
    private let walDirectory: String?

    /// - Parameter walDirectory: etcd's `--wal-dir`.
    package init(_ directory: DataDirectory, walDirectory: String?) {
        self.directory = directory
        self.walDirectory = walDirectory
    }

    var wal: String { walDirectory ?? directory.member + "/wal" }
    var snapshots: String { directory.member + "/snap" }

    /// Everything but a lack of space.
    package var problems: [StorageError] {
        var problems: [StorageError] = []
        func reject(_ text: String) { problems.append(.rejected(text)) }
        let member = directory.member
        let kept = directory.etcdOriginal + "/member"
        if FileOperations.kind(kept) != nil {
            reject("\(kept) is left from an earlier import; move it out of \(directory.path), and start again")
        }
        do { try directory.requireUsable(walDirectory: walDirectory) } catch { problems.append(error) }
        if directory.isInitialised {
            reject("\(member) holds files of both etcd and etclite; move the outdated ones away, and start again")
        }
        if !hasWAL { reject("etcd's WAL is not in \(wal); start with the same --wal-dir as etcd") }
        if FileOperations.kind(member) != .directory || !FileOperations.sharesDisk(member, directory.path) {
            reject(
                "\(member) is a link or a mount point, so etcd's files cannot be set aside; make it a plain directory "
                    + "in --data-dir, and start again")
        }
        for path in [directory.path, member] where access(path, W_OK) != 0 {
            reject(
                "cannot write to \(path): \(FileOperations.errorText(errno)); start as etcd's user, on a writable volume"
            )
        }
        if let walDirectory {
            do { try WALDirectory(path: walDirectory).requireVacant(for: directory) } catch { problems.append(error) }
        }
        return problems
    }

    package var hasWAL: Bool { FileOperations.isDirectory(wal) }

    /// The converted state exists twice for a moment, as a backup and as the state database.
    ///
    /// - Parameter converted: Its size in bytes. Until that is known, the size of etcd's files is the estimate. Short
    ///   keys and values take more than that, because they are stored twice.
    package func neededMiB(converted: Int = 0) -> Int {
        let latest = FileOperations.names(in: snapshots).last { $0.hasSuffix(".snap") }
        let bytes = ["db", latest].compactMap { $0.flatMap { FileOperations.size(snapshots + "/" + $0) } }.reduce(0, +)
        return 2 * (max(bytes, converted) >> 20) + 32
    }

    /// The size of the converted state; 0 before the conversion, and once etcd's files have been set aside.
    var convertedBytes: Int { FileOperations.size(directory.importingMember + "/" + InPlaceImport.backupName) ?? 0 }

    /// Includes the space that the converted state already takes.
    package var freeMiB: Int? { FileOperations.freeBytes(directory.path).map { ($0 + convertedBytes) >> 20 } }

    package func spaceProblem(converted: Int = 0) -> StorageError? {
        let neededMiB = neededMiB(converted: converted)
        guard let freeMiB, freeMiB < neededMiB else { return nil }
        return .rejected(
            "the import needs \(neededMiB) MiB of free space in \(directory.path), which has \(freeMiB) MiB; free some space, or "
                + "start etcd again and shrink its database with etcdctl compact and etcdctl defrag")
    }
}
