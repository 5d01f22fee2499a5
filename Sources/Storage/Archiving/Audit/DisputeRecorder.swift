import StateStore
import StorageFiles

/// Leaves a `disputed` record in an archive once its proof is certain. Confined to the archiver's thread. See "Disputes"
/// in docs/architecture/archive.md.
final class DisputeRecorder {
    /// The proof for a record that is yet to be added.
    enum Proof: Sendable {
        /// An archived entry differs from one that this member has applied.
        case contradiction
        /// The archive has entries up to this index. That is only lag, unless the leader lacks them too.
        case entries(upTo: UInt64)
        /// Another timeline has replaced this one. That is as it should be, unless this one still has a quorum.
        case rival
    }

    private struct Pending {
        let record: RemoteRecord
        let site: ArchiveSite
        let proof: Proof
        /// Nil if the proof needs no leader.
        let request: ArchiveMailbox.CatchUpRequest?
    }

    private let mailbox: ArchiveMailbox
    private let host: ArchiverHost
    private var pending: Pending?
    private var job: ArchiverJob<RemoteRecord>?

    init(mailbox: ArchiveMailbox, host: ArchiverHost) {
        self.mailbox = mailbox
        self.host = host
    }

    var isRunning: Bool { job != nil }

    /// A failure is not retried: the next listing finds the proof again.
    func propose(_ record: RemoteRecord, at site: ArchiveSite, proof: Proof) {
        if case .contradiction = proof {
            pending = Pending(record: record, site: site, proof: proof, request: nil)
        } else if pending == nil {
            pending = Pending(record: record, site: site, proof: proof, request: mailbox.requestCatchUp())
        }
    }

    /// Starts adding the record if it is certain now. Returns the result of an attempt that has ended.
    func step() -> Result<RemoteRecord, StorageError>? {
        if let job {
            guard let result = job.result else { return nil }
            self.job = nil
            pending = nil
            return result
        }
        guard let dispute = pending else { return nil }
        if let request = dispute.request {
            guard let index = mailbox.caughtUpIndex(for: request) else { return nil }
            if case .entries(let end) = dispute.proof, index >= end {
                pending = nil
                return nil
            }
        }
        job = ArchiverJob(.archive, on: host) {
            [record = dispute.record, site = dispute.site] (cancellation) throws(StorageError) in
            try site.store.add([record], in: site.directory, scratch: site.scratchPath("dispute"), cancellation)
            return record
        }
        return nil
    }

    func cancel() { job?.cancellation.cancel() }
}
