import Codec
import Raft
import RaftLog
import Replication
import StorageFiles

/// The fetch thread: reads entries that a peer needs and that are no longer in memory, concurrently with the log
/// thread. The machine requests one message per member at a time.
///
/// `@unchecked Sendable`: confined to its thread, except for `inbox`.
final class LogFetcher: @unchecked Sendable {
    private enum Item: Sendable {
        case read(Message)
        case stop
    }

    private let inbox = Inbox<Item>()
    private let log: String
    private let environment: WorkerEnvironment

    init(_ environment: WorkerEnvironment) {
        log = environment.directory.log
        self.environment = environment
    }

    // MARK: On the loop

    func fetch(_ message: Message) { inbox.submit(.read(message)) }

    func stop() { inbox.submit(.stop) }

    // MARK: On the thread

    func run() {
        var reader: LogReader?
        while true {
            for item in inbox.takeAll() {
                switch item {
                case .stop:
                    reader?.close()
                    return
                case .read(let message):
                    var payloads: [EntryPayload]?
                    do throws(StorageError) {
                        if reader == nil { reader = try LogReader(log) }
                        if let reader { payloads = try read(message, reader) }
                    } catch {
                        // Errors other than corruption are transient: the leader will probe the peer's position again.
                        if case .corrupted = error { environment.fail(error) }
                    }
                    environment.mailbox.post([.fetched(message, payloads)])
                }
            }
        }
    }

    private func read(_ message: Message, _ reader: LogReader) throws(StorageError) -> [EntryPayload]? {
        guard case .append(_, let entries, _) = message.body else { return nil }
        return try reader.payloads(of: entries[...], bytes: ReplicaSettings().maxMessageBytes)
    }
}
