import Ctl
import FoundationEssentials
import Glibc
import History
import InspectProto
import ProcessSupport
import StorageFiles

/// A private file with all that a revert needs from the history, including the old values.
///
/// The revert's own writes can push those values out of the history, so the file is complete and synced before the
/// first write. It has one JSON value per line: the header, the pages, and `end`.
final class RevertPlan {
    /// Identifies a revert, so that a plan is not applied to another cluster or with other arguments.
    struct Subject: Codable, Equatable {
        let cluster: UInt64
        let api: UInt8
        let key: Data
        let rangeEnd: Data
        /// Whether the log indexes are those of `--source`.
        let isFromFiles: Bool
    }

    struct Header: Codable {
        let subject: Subject
        let to: HistoryPosition
        let until: HistoryPosition
        /// The log index up to which the pages have the later changes.
        let index: UInt64
        let expirations: [Data: Int64]
        let hasAllDirectories: Bool
    }

    private struct Page: Codable {
        let undone: Inspect.Differences
        let later: [Inspect.Change]
    }

    private static let end = Array("\"end\"".utf8)

    let path: String
    let header: Header
    private let file: UnsafeMutablePointer<FILE>

    var lostDirectories: LostDirectories {
        LostDirectories(
            expirations: Dictionary(uniqueKeysWithValues: header.expirations.map { (Array($0), $1) }),
            isComplete: header.hasAllDirectories)
    }

    /// Returns nil if the file does not exist, as after a revert that has finished.
    init?(path: String) throws(CommandError) {
        // Without O_NONBLOCK, opening a FIFO would block until it has a writer.
        let descriptor: Int32 = open(path, O_RDONLY | O_CLOEXEC | O_NONBLOCK)
        guard descriptor >= 0, let file = fdopen(descriptor, "r") else {
            if errno == ENOENT { return nil }
            throw CommandError(
                v3: "cannot open \(path): \(String(cString: strerror(errno))); run this as the user who made it")
        }
        // Anyone can create a file under the name of a finished plan.
        var status = stat()
        guard fstat(fileno(file), &status) == 0, status.st_uid == geteuid(),
            Self.hasEnd(descriptor, size: status.st_size),
            let header: Header = Inspect.decode(Self.readLine(file))
        else {
            fclose(file)
            throw Self.invalid(path)
        }
        self.path = path
        self.header = header
        self.file = file
    }

    deinit { fclose(file) }

    /// Saves the plan in `$TMPDIR`, or else in `/var/tmp`, which survives a reboot.
    ///
    /// - Parameter keys: The expected number, for the progress.
    static func save(_ source: RevertSource, to: HistoryPosition, until: HistoryPosition, keys: UInt64?) async throws
        -> RevertPlan
    {
        let lost = try await source.lostDirectories()
        let header = Header(
            subject: source.subject, to: to, until: until,
            index: source.history.now.index,
            expirations: Dictionary(uniqueKeysWithValues: lost.expirations.map { (Data($0), $1) }),
            hasAllDirectories: lost.isComplete)
        var count: UInt64 = 0
        return try await save(header) { write in
            try await source.visitPages { page in
                try write(page)
                count += UInt64(page.undone.count)
                ProgressPrinter.report("saving the old values", count, keys)
            }
        }
    }

    static func save(_ header: Header, pages: (_ write: (RevertPage) throws -> Void) async throws -> Void) async throws
        -> RevertPlan
    {
        let directory = ProcessInfo.processInfo.environment["TMPDIR"].flatMap { $0.isEmpty ? nil : $0 } ?? "/var/tmp"
        let path = "\(directory)/etclite-revert-\(String(UInt64.random(in: 0...UInt64.max), radix: 16))"
        func failure() -> CommandError {
            CommandError(
                v3:
                    "cannot save the old values in \(directory): \(String(cString: strerror(errno))). Nothing was written; "
                    + "set TMPDIR to a writable directory with enough space")
        }
        let descriptor = open(path, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0o600)
        guard descriptor >= 0, let file = fdopen(descriptor, "w") else { throw failure() }
        defer { fclose(file) }
        ScratchPaths.add(path)
        defer { ScratchPaths.release(path) }
        func writeLine(_ bytes: [UInt8]) throws {
            guard fwrite(bytes, 1, bytes.count, file) == bytes.count, fputs("\n", file) >= 0 else { throw failure() }
        }
        do {
            try writeLine(Array(Inspect.encode(header)))
            try await pages { page in
                let undone = Inspect.Differences(DifferencePage(differences: page.undone))
                try writeLine(
                    Array(Inspect.encode(Page(undone: undone, later: page.later.values.map { Inspect.Change($0) }))))
            }
            try writeLine(end)
            guard fflush(file) == 0, fsync(descriptor) == 0, let plan = try RevertPlan(path: path) else {
                throw failure()
            }
            try FileOperations.synchronizeName(of: path)
            return plan
        } catch {
            unlink(path)
            throw error
        }
    }

    func visitPages(in space: KeySpace, _ body: (RevertPage) async throws -> Void) async throws {
        rewind(file)
        _ = Self.readLine(file)
        while case let line = Self.readLine(file), line != Self.end {
            guard let page: Page = Inspect.decode(line), let undone = page.undone.page(in: space) else {
                throw Self.invalid(path)
            }
            let later = Dictionary(page.later.map { $0.change(in: space) }.map { ($0.key, $0) }) { first, _ in first }
            try await body(RevertPage(undone: undone.differences, later: later))
        }
    }

    /// Returns false if the file stays.
    func remove() -> Bool { unlink(path) == 0 }

    /// Tells a complete plan from any other file, whose first line may be too large for the memory.
    private static func hasEnd(_ descriptor: Int32, size: Int) -> Bool {
        let wanted: [UInt8] = [UInt8(ascii: "\n")] + end + [UInt8(ascii: "\n")]
        var found: [UInt8] = [UInt8](repeating: 0, count: wanted.count)
        return pread(descriptor, &found, wanted.count, size - wanted.count) == wanted.count && found == wanted
    }

    /// Empty at the end of the file and after an error.
    private static func readLine(_ file: UnsafeMutablePointer<FILE>) -> [UInt8] {
        var line = UnsafeMutablePointer<CChar>?.none
        var capacity = 0
        defer { free(line) }
        let count = getline(&line, &capacity, file)
        return count > 0 ? Array(UnsafeRawBufferPointer(start: line, count: count - 1)) : []
    }

    private static func invalid(_ path: String) -> CommandError {
        CommandError(v3: "\(path) is not a complete plan of this user; omit --plan to read the history instead")
    }
}
