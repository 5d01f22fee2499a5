import HistoryStore
import Raft
import StorageFiles

extension FullVerification {
    /// Verifies the pages of each segment, the keys of each base snapshot, and that the files form one history.
    func checkHistory(cluster: ClusterID?) {
        let opened = attempt(directory.history) { () throws(StorageError) in try HistoryDirectory(of: directory, cluster: cluster)
        }
        guard let history = opened else { return }
        for file in history.unreadable { report(Finding(file.error, file: directory.history + "/" + file.file.name)) }
        let isRunning = directory.lockHolder != .unlocked
        func check(_ path: String, _ body: () throws(StorageError) -> Void) {
            progress?("checking the history files", UInt64(historyFiles), UInt64(history.segments.count + history.bases.count))
            historyFiles += 1
            do { try body() } catch {
                // A server removes old files at any time.
                if !isRunning || FileOperations.exists(path) { report(Finding(error, file: path)) }
            }
        }
        // A long read of an open segment would block its writer, and so cause a gap.
        for item in history.segments where !isRunning || !item.header.file.isOpen {
            check(directory.history + "/" + item.header.file.name) { () throws(StorageError) in try item.open().verify() }
        }
        for base in history.bases { check(base.path) { () throws(StorageError) in try base.verify() } }
        for gap in history.gaps { notes.append("the history lacks the entries \(gap.start.index + 1) to \(gap.end.index)") }
    }
}
