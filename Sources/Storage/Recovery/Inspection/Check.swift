import HistoryStore
import Repair
import StateTransfer
import StorageFiles

/// Full verification of a data directory.
package enum Check {
    /// Runs every check and collects the findings. Throws only if `path` is not a readable data directory.
    package static func run(_ path: String, progress: ProgressReport? = nil) throws(StorageError) -> FullVerification {
        let directory = try ReadOnlyOpen.directory(path)
        let isResponsive = FlushSignal(directory).requestUnloggedChanges()
        let result = FullVerification(directory, isResponsive: isResponsive, progress: progress)
        // A finding would come with advice on how to repair it.
        if let text = result.findings.compactMap(\.newerFormat).first { throw .newerFormat(text) }
        return result
    }

    /// The part of a data directory that most needs repair.
    package enum Corruption: Equatable, Sendable {
        case diverged
        case log
        /// The state database is corrupt or missing.
        case state(canReplay: Bool)
        /// Only these files of `member/history` are corrupt.
        case history([String])

        /// Nil without findings.
        package init?(_ findings: [Finding], in path: String) {
            guard !findings.isEmpty else { return nil }
            let directory = DataDirectory(path: path)
            let history = findings.map(\.file).filter { $0.hasPrefix(directory.history) }
            if CorruptionMarker(in: directory).isDiverged {
                self = .diverged
            } else if findings.contains(where: { $0.file.hasPrefix(directory.log) }) {
                self = .log
            } else if history.count == findings.count {
                self = .history(Set(history).sorted())
            } else if let log = try? DirectoryReader.logOnly(directory) {
                let files = history.isEmpty ? try? HistoryDirectory(of: directory, cluster: log.identity.cluster) : nil
                self = .state(canReplay: log.compactionPoint == .origin || files?.reachesStart(of: log) == true)
            } else {
                self = .log
            }
        }
    }
}
