import Background
import CZlib
import FoundationEssentials
import Glibc
import GoCompat
import ReplicaRuntime
import Synchronization

/// The rotated files of a log, named as by etcd: `etcd.log` becomes `etcd-2026-11-21T07-47-33.199.log`, and then
/// `….log.gz`.
final class LogBackups: Sendable {
    let rotation: LogRotation
    /// Ends in a slash.
    let directory: String
    /// The parts of a name before and after the time.
    private let prefix: String
    private let suffix: String
    /// The number of clean-ups that were requested and have not finished. At most one runs at a time.
    private let requests = Atomic<Int>(0)

    init(of path: String, _ rotation: LogRotation) {
        self.rotation = rotation
        let nameStart = path.lastIndex(of: "/").map(path.index(after:)) ?? path.startIndex
        let name = path[nameStart...]
        let dot = name.lastIndex(of: ".") ?? name.endIndex
        directory = nameStart == path.startIndex ? "./" : String(path[..<nameStart])
        prefix = name[..<dot] + "-"
        suffix = String(name[dot...])
    }

    /// - Parameter time: Nanoseconds since 1970 UTC.
    func newPath(at time: Int64) -> String {
        let text = RFC3339(nanoseconds: clockTime(time)).text(.microseconds).dropLast(4)
        let path = directory + prefix + String(text.map { $0 == ":" ? "-" : $0 }) + suffix
        return access(path, F_OK) == 0 ? newPath(at: time + 1_000_000) : path
    }

    /// Runs `cleanUp` on another thread, because lines would be dropped while the writer thread compresses a file.
    func startCleanUp() {
        guard requests.add(1, ordering: .sequentiallyConsistent).oldValue == 0 else { return }
        BackgroundPool.member.submit { [self] in
            repeat {
                cleanUp(at: WallClock.systemTime)
            } while requests.subtract(1, ordering: .sequentiallyConsistent).newValue > 0
        }
    }

    /// Removes the files that are too many or too old, and compresses the others.
    func cleanUp(at time: Int64) {
        let names = (try? FileManager.default.contentsOfDirectory(atPath: directory)) ?? []
        // After an interrupted compression, a backup exists under both names.
        let plainNames = Set(names.map { $0.hasSuffix(suffix + ".gz") ? String($0.dropLast(3)) : $0 })
        let backups = plainNames.compactMap { name in self.time(of: name).map { (path: directory + name, time: $0) } }
        for (rank, backup) in backups.sorted(by: { $0.time > $1.time }).enumerated() {
            let age = clockTime(time) / 1_000_000_000 - backup.time / 1_000_000_000
            if rotation.maxBackups > 0 && rank >= rotation.maxBackups
                || rotation.maxDays > 0 && age > rotation.maxDays * 86_400
            {
                unlink(backup.path)
                unlink(backup.path + ".gz")
            } else if rotation.compresses, access(backup.path, F_OK) == 0 {
                // Only a complete copy replaces the original. The next rotation tries again.
                unlink(Self.compress(backup.path) ? backup.path : backup.path + ".gz")
            }
        }
    }

    /// The time as the names show it: shifted by the time zone's offset if they have the local time.
    private func clockTime(_ time: Int64) -> Int64 {
        guard rotation.usesLocalTime else { return time }
        return time + Int64(CivilTime.localOffset(at: time)) * 1_000_000_000
    }

    /// Nil if the file is not a backup of this log.
    private func time(of name: String) -> Int64? {
        guard name.hasPrefix(prefix), name.hasSuffix(suffix) else { return nil }
        let text = Array(name.dropFirst(prefix.count).dropLast(suffix.count))
        guard text.count == 23, text[13] == "-", text[16] == "-" else { return nil }
        return RFC3339.nanoseconds(parsingWithoutZone: String(text))
    }

    /// Writes `path.gz` and syncs it. Returns false if that fails.
    private static func compress(_ path: String) -> Bool {
        let input = open(path, O_RDONLY | O_CLOEXEC)
        guard input >= 0 else { return false }
        defer { close(input) }
        let output = open(path + ".gz", O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC | O_NOFOLLOW, 0o600)
        guard output >= 0 else { return false }
        guard let stream = gzdopen(output, "wb") else {
            close(output)
            return false
        }
        // This also closes `output`.
        defer { gzclose(stream) }
        var buffer = [UInt8](repeating: 0, count: 64 << 10)
        while true {
            let count = read(input, &buffer, buffer.count)
            if count == 0 { return gzflush(stream, Z_FINISH) == Z_OK && fsync(output) == 0 }
            guard count > 0, gzwrite(stream, buffer, UInt32(count)) == count else { return false }
        }
    }
}
