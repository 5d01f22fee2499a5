import Codec
import ReplicaCore

extension ReplicaProxy {
    /// The part of a `BackupCopy` that may leave the replica's loop.
    private struct Backup: Sendable {
        let source: CopySource
        let stateHash: String
    }

    @discardableResult
    package func backup(completion: @escaping (Result<BackupCopy, Unavailable>) -> Void) -> RequestToken {
        let number = newNumber()
        let adopt = { [self] (result: Result<Backup, Unavailable>) in completion(result.map { copy(of: $0, number) }) }
        return call(number: number, adopt) { end, done in
            end.replica.copies.backup { result in
                if case .success(let copy) = result { end.backups[number] = copy }
                done(result.map { Backup(source: $0.source, stateHash: $0.stateHash) })
            }
        }
    }

    private func copy(of backup: Backup, _ number: UInt64) -> BackupCopy {
        var hasWaiter = false
        return BackupCopy(source: backup.source, stateHash: backup.stateHash) { [self] in
            // The caller polls, and gets the response to its previous question.
            ask({ hasWaiter = $0 }) { end, done in done(end.backups[number]?.hasWaiter() ?? false) }
            return hasWaiter
        } done: { [self] in
            send { $0.backups.removeValue(forKey: number)?.done() }
        }
    }
}
