import Glibc
import StateStore
import StorageFiles

/// The directory that `--archive-remote` names, and the runs of rclone that read and write it. All calls block, and no
/// error contains a secret.
package struct Rclone: Sendable {
    package let remote: String
    private let isInteractive: Bool
    private let cancellation: CancellationToken

    private static let directoryNotFound: Int32 = 3
    /// The time limit of a run that transfers nothing. A listing may need hundreds of requests.
    private static let minSeconds = 5 * ChildProgram.minSeconds

    /// - Parameter isInteractive: See `ArchiveCommand.init`.
    package init(_ remote: String, isInteractive: Bool = false, cancellation: CancellationToken = CancellationToken()) {
        self.remote = remote
        self.isInteractive = isInteractive
        self.cancellation = cancellation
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
        let directories = (getenv("PATH").map { String(cString: $0) } ?? "/usr/bin").split(separator: ":")
        let paths = directories.map { "\($0)/rclone" }
        guard let path = paths.first(where: { access($0, X_OK) == 0 && !FileOperations.isDirectory($0) }) else {
            throw .failed(
                "--archive-remote needs rclone, which is not on PATH; install it, as with: apt install rclone")
        }
        return path
    }

    /// The sizes by name. An empty result proves nothing: a wrong path or a wrong password of `crypt` gives one too.
    package func list() throws(StorageError) -> [String: Int] {
        // Outside the block, whose advice would be wrong for this error.
        try Self.locate()
        var sizes: [String: Int] = [:]
        do throws(StorageError) {
            let output = try run(["lsf", "--format=sp", "--separator=;", remote], mayBeAbsent: true)
            for line in output.split(separator: UInt8(ascii: "\n")) {
                let fields = line.split(separator: UInt8(ascii: ";"), maxSplits: 1)
                guard fields.count == 2, let size = Int(String(decoding: fields[0], as: UTF8.self)) else {
                    throw .failed("rclone printed something other than a listing")
                }
                let name = fields[1].map { $0 < 0x20 || $0 >= 0x7F ? UInt8(ascii: "?") : $0 }
                sizes[String(decoding: name, as: UTF8.self)] = min(max(0, size), 1 << 48)
            }
        } catch { throw .failed("cannot list \(remote): \(error); check the store and rclone's configuration") }
        return sizes
    }

    package func add(_ record: RemoteRecord) throws(StorageError) { try run(["touch", path(of: record.name)]) }

    /// Replaces a file of that name, which may be the rest of an interrupted upload.
    func upload(_ file: String, as name: String) throws(StorageError) {
        try run(
            ["copyto", "--ignore-times", ChildProgram.absolute(file), path(of: name)],
            bytes: FileOperations.size(file) ?? 0)
    }

    /// Makes the files of a listing readable.
    package func files(_ sizes: [String: Int]) -> ArchiveSource.Remote {
        var files = ArchiveSource.Remote(names: Array(sizes.keys)) { (name, target) throws(StorageError) in
            try download(name, bytes: sizes[name] ?? 0, to: target)
        }
        files.rclone = self
        files.sizes = sizes
        return files
    }

    /// Fetches one file. `bytes` is its expected size, which sets the time limit.
    func download(_ name: String, bytes: Int, to target: String) throws(StorageError) {
        try run(["copyto", path(of: name), ChildProgram.absolute(target)], bytes: bytes)
        // In a bucket, a missing file is an empty directory, which rclone copies without an error.
        guard FileOperations.kind(target) == .file else { throw .failed("it is no longer there") }
    }

    /// Fetches many files at once into a new directory. Each is written in order, so one of full size is complete.
    func download(_ names: [String], bytes: Int, into directory: String) throws(StorageError) {
        let options = [
            "--no-traverse", "--transfers=32", "--checkers=32", "--buffer-size=0", "--multi-thread-streams=0",
        ]
        try run(
            ["copy", remote, ChildProgram.absolute(directory)] + options, on: names, listedIn: directory + ".names",
            bytes: bytes)
    }

    /// Removes files one at a time, in the order of their names.
    func remove(_ names: [String], scratchPath: String) throws(StorageError) {
        guard !names.isEmpty else { return }
        try run(["delete", "--transfers=1", "--checkers=1", remote], on: names, listedIn: scratchPath, bytes: 0)
    }

    private func path(of name: String) -> String {
        let isRoot = remote.dropFirst().drop { $0 != ":" } == ":"
        return remote + (isRoot || remote.hasSuffix("/") ? "" : "/") + name
    }

    private func run(_ arguments: [String], on names: [String], listedIn list: String, bytes: Int) throws(StorageError)
    {
        try FileOperations.replace(list, with: names.map { $0 + "\n" }.joined())
        defer { try? FileOperations.remove(list) }
        try run(arguments + ["--files-from-raw", ChildProgram.absolute(list)], bytes: bytes)
    }

    /// Returns the standard output.
    @discardableResult
    private func run(_ arguments: [String], bytes: Int = 0, mayBeAbsent: Bool = false) throws(StorageError) -> [UInt8] {
        let environment = RcloneEnvironment.ofProcess
        let program = ChildProgram(
            label: "rclone", arguments: [try Self.locate()] + arguments, environment: environment.variables,
            seconds: isInteractive ? nil : Self.minSeconds + ChildProgram.seconds(toTransfer: bytes), keepsOutput: true)
        let result = try program.run(cancellation)
        guard let failure = result.failure else { return result.output }
        if mayBeAbsent, result.exitCode == Self.directoryNotFound { return [] }
        let message = environment.lastError(in: result.messages)
        throw .failed(message.isEmpty ? "rclone \(failure)" : "rclone \(failure): \(message)")
    }
}
