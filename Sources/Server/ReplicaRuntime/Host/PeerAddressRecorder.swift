import Background
import StorageFiles
import Synchronization

/// Keeps `PeerAddresses` up to date without blocking the event loop.
final class PeerAddressRecorder: Sendable {
    private let file: PeerAddresses
    private let latest = Mutex<[String]?>(nil)
    private let writing = Mutex(())

    init(_ directory: DataDirectory) { file = PeerAddresses(in: directory) }

    func record(_ urls: [String]) {
        let hasChanged = latest.withLock { latest in
            defer { latest = urls }
            return latest != urls
        }
        guard hasChanged else { return }
        BackgroundPool.member.submit { [self] in
            // After a failure, healing has the older addresses and those of the flags.
            writing.withLock { _ in try? file.write(latest.withLock { $0 } ?? []) }
        }
    }
}
