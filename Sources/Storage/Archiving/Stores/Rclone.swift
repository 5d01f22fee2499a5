import Algorithms
import Glibc
import StateStore
import StorageFiles

/// The archive that `--archive-remote` names, which runs of rclone read and write. No error contains a secret.
package struct Rclone: ArchiveStore {
    package let path: String
    package let label: String = "remote"
    package let hasRecords: Bool = true
    private let isInteractive: Bool

    /// See https://rclone.org/docs/#list-of-exit-codes.
    private static let directoryNotFound: Int32 = 3, nothingTransferred: Int32 = 9
    /// The time limit of a run that transfers nothing. A listing may need hundreds of requests.
    private static let minSeconds = 5 * ArchiveCommand.minSeconds
    /// rclone needs some kilobytes of memory for each file that it is given.
    private static let maxRemovedAtOnce = 1000
    /// The storage classes of S3 and Azure whose files must be retrieved before they can be read.
    private static let coldClasses = ["GLACIER", "DEEP_ARCHIVE", "Archive"].map { Array($0.utf8)[...] }
    /// The ends of the errors of `crypt` for a truncated or altered file. A connection that breaks gives them too.
    private static let decryptionErrors: [String] = [
        "too short to be encrypted", "truncated block header", "bad magic string",
        "failed to authenticate decrypted block - bad password?", "unexpected EOF",
    ]
    /// The first bytes of each file that `crypt` stores. See https://rclone.org/crypt/#file-encryption.
    private static let cryptMagic: [UInt8] = Array("RCLONE\0\0".utf8)

    /// - Parameter isInteractive: See `ArchiveCommand.init`.
    package init(_ remote: String, isInteractive: Bool = false) {
        path = remote
        self.isInteractive = isInteractive
    }

    /// The reason why the flag's value is not accepted. It does not quote the value, which may contain a password.
    package static func problem(withRemote text: String) -> String? {
        let name = text.dropFirst().prefix { $0 != ":" }
        if name.contains(",") || text.contains("://") {
            return "--archive-remote is logged, so it takes no parameters and no URL; put those into rclone's "
                + "configuration, and give NAME:PATH"
        }
        // rclone takes anything else for a local path, which would be lost with the member's disk.
        guard name.endIndex < text.endIndex, !text.hasPrefix("-"), !text[..<name.endIndex].contains("/") else {
            return "--archive-remote must be a remote of rclone; give NAME:PATH, such as s3:backups/prod"
        }
        return nil
    }

    /// Returns the path of the program.
    @discardableResult
    package static func locate() throws(StorageError) -> String {
        guard let path = ChildProgram.locate("rclone") else {
            throw .failed(
                "--archive-remote needs rclone, which is not on PATH; install it, as with: apt install rclone")
        }
        return path
    }

    package func list(_ directory: String, _ cancellation: CancellationToken) throws(StorageError) -> ArchiveListing {
        // Outside the block, whose advice would be wrong for this error.
        try Self.locate()
        var hasDirectories = false
        func list(_ options: [String]) throws(StorageError) -> ArchiveListing {
            try ArchiveListing { (add) throws(StorageError) in
                var isEmpty = true
                let arguments = ["lsf"] + options + ["--format=sTp", "--separator=;", path(of: "")]
                let outcome = try run(arguments, cancellation) { (line) throws(StorageError) in
                    let (name, bytes, isCold) = try Self.parse(line)
                    isEmpty = false
                    hasDirectories = hasDirectories || name.hasSuffix("/")
                    add(name, bytes, isCold)
                }
                if !isEmpty || outcome.exitCode != Self.directoryNotFound { try Self.requireSuccess(outcome) }
            }
        }
        do throws(StorageError) {
            // Only a recursive listing of a bucket is streamed. Otherwise rclone keeps up to 7 KB for each name.
            do { return try list(["-R"]) } catch {
                // A directory that may not be read, such as `lost+found`, is no part of the archive.
                guard hasDirectories, error.description.lowercased().firstRange(of: "permission denied") != nil else {
                    throw error
                }
                return try list([])
            }
        } catch { throw .failed("cannot list \(path): \(error); check the store and rclone's configuration") }
    }

    /// Reads `SIZE;CLASS;PATH`. Whatever is in a directory gets the name of that directory.
    private static func parse(_ line: ArraySlice<UInt8>) throws(StorageError) -> (String, bytes: Int, isCold: Bool) {
        let fields = line.split(separator: UInt8(ascii: ";"), maxSplits: 2, omittingEmptySubsequences: false)
        guard fields.count == 3, let size = Int(String(decoding: fields[0], as: UTF8.self)) else {
            throw .failed("rclone printed something other than a listing")
        }
        let top = fields[2].firstIndex(of: UInt8(ascii: "/")).map { fields[2][...$0] } ?? fields[2]
        let name = top.map { $0 < 0x20 || $0 >= 0x7F ? UInt8(ascii: "?") : $0 }
        return (String(decoding: name, as: UTF8.self), min(max(0, size), 1 << 48), coldClasses.contains(fields[1]))
    }

    package func fetch(
        _ entry: ArchiveListing.Entry, in directory: String, scratch: String, _ cancellation: CancellationToken
    ) throws(StorageError) -> String {
        let name = entry.file.name
        do throws(StorageError) {
            do throws(StorageError) {
                try download(path(of: name), to: scratch, bytes: entry.bytes, cancellation)
            } catch {
                guard Self.decryptionErrors.contains(where: error.description.hasSuffix) else { throw error }
                try fetchBeforeDecrypting(entry, in: directory, scratch: scratch, cancellation)
            }
        } catch {
            if error.isCorruption { throw error }
            let advice = entry.isCold ? "retrieve it from cold storage" : "check the store and rclone's configuration"
            throw .failed("cannot fetch \(name): \(error); \(advice)")
        }
        return scratch
    }

    /// Downloads the stored bytes, and then decrypts them from the local disk. rclone words a torn file and a broken
    /// connection alike, so only a file that has arrived whole can be judged.
    private func fetchBeforeDecrypting(
        _ entry: ArchiveListing.Entry, in directory: String, scratch: String, _ cancellation: CancellationToken
    ) throws(StorageError) {
        let name: String = entry.file.name
        let local: String = ChildProgram.absolute(scratch) + ".encrypted"
        let stored: String = "\(local)/\(name).bin"
        try FileOperations.removeTree(local)
        defer { try? FileOperations.removeTree(local) }
        try download(
            path(of: name), to: stored, options: ["--crypt-no-data-encryption"], bytes: entry.bytes, cancellation)
        guard let head = FileOperations.readSmallFile(stored) else { throw .failed("cannot read \(stored)") }
        guard head.starts(with: Self.cryptMagic) else {
            return try FileOperations.rename(stored, to: scratch)
        }
        let options: [String] = ["--crypt-remote=" + local, "--crypt-filename-encryption=off"]
        do throws(StorageError) {
            try download(root + name, to: scratch, options: options, bytes: entry.bytes, cancellation)
        } catch {
            guard let reason = Self.decryptionErrors.first(where: error.description.hasSuffix) else {
                // As with an alias of a crypt remote, which adds a path of its own.
                throw .failed(
                    "it may be torn, but that could not be confirmed (\(error)). If only this file fails, remove it")
            }
            throw .corrupted(file: directory + "/" + name, location: "its encryption", reason: "rclone: " + reason)
        }
    }

    /// Succeeds only if the file has arrived whole, which rclone checks by its size.
    private func download(
        _ source: String, to target: String, options: [String] = [], bytes: Int, _ cancellation: CancellationToken
    ) throws(StorageError) {
        let arguments: [String] = ["copyto", source, ChildProgram.absolute(target)] + options
        try Self.requireSuccess(run(arguments, bytes: bytes, cancellation))
        // In a bucket, a missing file is an empty directory, which rclone copies without an error.
        guard FileOperations.kind(target) == .file else { throw .failed("it is no longer there") }
    }

    package func prefetch(_ entries: [ArchiveListing.Entry], into target: String, _ cancellation: CancellationToken) {
        let options = ["--transfers=32", "--checkers=32", "--buffer-size=0"]
        // `fetch` reports the reason for each file that has not arrived.
        try? run(
            ["copy", path(of: ""), ChildProgram.absolute(target)] + options, on: entries.map(\.file),
            listedIn: target + ".names", bytes: entries.reduce(0) { $0 + $1.bytes }, cancellation)
    }

    package func put(
        _ source: String, as name: String, in directory: String, replacing: Bool, _ cancellation: CancellationToken
    ) throws(StorageError) -> Bool {
        let options = replacing ? ["--ignore-times"] : ["--ignore-existing", "--error-on-no-transfer"]
        let outcome = try run(
            ["copyto"] + options + [ChildProgram.absolute(source), path(of: name)],
            bytes: FileOperations.size(source) ?? 0, cancellation)
        if !replacing, outcome.exitCode == Self.nothingTransferred { return false }
        try Self.requireSuccess(outcome)
        return true
    }

    package func remove(
        _ files: [HistoryFile], in directory: String, scratch: () throws(StorageError) -> String,
        _ cancellation: CancellationToken
    ) throws(StorageError) {
        // rclone goes by name, and so by the first index. A segment that lies within another must go before that one,
        // or an interruption could leave it behind a gap.
        var redundant: [HistoryFile] = []
        var chain: [HistoryFile] = []
        for file in files.sorted(by: { ($0.start, $1.end) < ($1.start, $0.end) }) {
            if file.isBase || file.end <= chain.last?.end ?? 0 { redundant.append(file) } else { chain.append(file) }
        }
        for batch in [redundant, chain].flatMap({ $0.chunks(ofCount: Self.maxRemovedAtOnce) }) {
            let list = try scratch()
            do throws(StorageError) {
                try run(
                    ["delete", "--transfers=1", "--checkers=1", path(of: "")], on: Array(batch), listedIn: list,
                    cancellation)
            } catch {
                throw .failed(
                    "cannot remove files from \(path): \(error); check that this key may delete, and that --retention is "
                        + "longer than any lock of the bucket")
            }
            Failpoint.hit("prune.removed")
        }
    }

    /// The remote's name and its colon.
    private var root: String { String(path.prefix(1) + path.dropFirst().prefix { $0 != ":" }) + ":" }

    /// The empty name gives the directory, with a slash. Without one, rclone first asks whether it is an object, which a
    /// key for only that directory may not do.
    private func path(of name: String) -> String { path + (path == root || path.hasSuffix("/") ? "" : "/") + name }

    /// Runs a command on some files, without listing the others.
    private func run(
        _ arguments: [String], on files: [HistoryFile], listedIn list: String, bytes: Int = 0,
        _ cancellation: CancellationToken
    ) throws(StorageError) {
        try FileOperations.replace(list, with: files.map { $0.name + "\n" }.joined())
        defer { try? FileOperations.remove(list) }
        let selection = ["--no-traverse", "--files-from-raw", ChildProgram.absolute(list)]
        try Self.requireSuccess(run(arguments + selection, bytes: bytes, cancellation))
    }

    /// - Parameter bytes: The size of the transfer, which extends the time limit.
    private func run(
        _ arguments: [String], bytes: Int = 0, _ cancellation: CancellationToken,
        readLine: (ArraySlice<UInt8>) throws(StorageError) -> Void = { _ in }
    ) throws(StorageError) -> ChildProgram.Outcome {
        let path = try Self.locate()
        let program = ChildProgram(
            path, arguments: [path] + arguments, environment: RcloneEnvironment.ofProcess.variables,
            seconds: isInteractive ? nil : Self.minSeconds + ArchiveCommand.seconds(toTransfer: bytes))
        return try program.run(as: "rclone", cancellation, readLine: readLine)
    }

    private static func requireSuccess(_ outcome: ChildProgram.Outcome) throws(StorageError) {
        guard let failure = outcome.failure else { return }
        let message = RcloneEnvironment.ofProcess.lastError(in: outcome.messages)
        throw .failed(message.isEmpty ? "rclone \(failure)" : "rclone \(failure): \(message)")
    }
}
