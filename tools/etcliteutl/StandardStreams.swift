import ArgumentParser
import Glibc
import ProcessSupport
import Recovery
import StorageFiles

/// A backup on standard input or output, which the command line names `-`.
///
/// It passes through a temporary file, because SQLite needs random access, and so that only a verified backup is sent.
enum StandardStreams {
    static let name = "-"

    /// Runs `make` with the path of a new file, and sends that file to standard output. From now on, what the command
    /// prints goes to standard error.
    ///
    /// - Returns: The result of `make`, and the number of bytes sent.
    static func send<Value>(_ make: (String) async throws -> Value) async throws -> (Value, bytes: Int) {
        guard isatty(STDOUT_FILENO) == 0 else {
            throw ValidationError("a backup is not written to a terminal; redirect standard output, or name a file")
        }
        let output = dup(STDOUT_FILENO)
        guard output >= 0, dup2(STDERR_FILENO, STDOUT_FILENO) >= 0 else {
            throw failure("cannot write to standard output")
        }
        defer { close(output) }
        let (value, file) = try await makeUnlinkedFile(make)
        defer { close(file) }
        return (value, try copy(from: file, to: output, "cannot send the backup to standard output"))
    }

    /// The file has no name while it is sent, so a broken pipe, which ends the process, leaves no copy behind.
    private static func makeUnlinkedFile<Value>(_ make: (String) async throws -> Value) async throws -> (Value, Int32) {
        let scratch = try ScratchDirectory(prefix: nil)
        defer { withExtendedLifetime(scratch) {} }
        let value = try await make(scratch.path + "/backup.db")
        let file = open(scratch.path + "/backup.db", O_RDONLY | O_CLOEXEC)
        guard file >= 0 else { throw failure("cannot open the backup in \(scratch.path)") }
        return (value, file)
    }

    /// Runs `body` with `source` or, if that is `-`, with a temporary copy of standard input.
    ///
    /// - Parameter directory: Where to put the copy; nil uses `TMPDIR`.
    static func withInput<Value>(_ source: String, in directory: String?, _ body: (String) throws -> Value) throws
        -> Value
    {
        guard source == name else { return try body(source) }
        guard isatty(STDIN_FILENO) == 0 else {
            throw ValidationError("a backup is not read from a terminal; redirect standard input, or name a file")
        }
        let scratch = try ScratchDirectory(prefix: directory.map { $0 + "/etclite" })
        defer { withExtendedLifetime(scratch) {} }
        let path = scratch.path + "/standard-input"
        let file = open(path, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0o600)
        guard file >= 0 else { throw failure("cannot create \(path)") }
        defer { close(file) }
        _ = try copy(from: STDIN_FILENO, to: file, "cannot copy standard input to \(path)")
        return try body(path)
    }

    private static func copy(from source: Int32, to target: Int32, _ operation: String) throws(StorageError) -> Int {
        // Until the first bytes pass, the other end of the pipe may be asking for a password.
        ProgressPrinter.stop()
        var buffer = [UInt8](repeating: 0, count: 1 << 18)
        var total = 0
        while true {
            let count = read(source, &buffer, buffer.count)
            if count == 0 { return total }
            if count < 0, errno == EINTR { continue }
            guard count > 0 else { throw failure(operation) }
            let code = Descriptor.write(Array(buffer[..<count]), to: target)
            guard code == 0 else { throw failure(operation, code) }
            if total == 0 { ProgressPrinter.start("copying") }
            total += count
            ProgressPrinter.reportBytes("copying", UInt64(total), of: nil)
        }
    }

    private static func failure(_ operation: String, _ code: Int32 = errno) -> StorageError {
        .failed("\(operation): \(FileOperations.errorText(code))")
    }
}
