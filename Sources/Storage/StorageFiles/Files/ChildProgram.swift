import Glibc
import OperatorText
import Synchronization

/// One run of another program. Its words and its variables are `ByteText`.
package struct ChildProgram: Sendable {
    package struct Outcome: Sendable {
        /// As `waitpid` gives it.
        fileprivate var status: Int32 = 0
        /// The end of the standard error.
        package var messages: [UInt8] = []

        package var signal: Int32 { status & 0x7F }
        package var exitCode: Int32? { signal == 0 ? status >> 8 : nil }

        /// How the program ended; nil after a success.
        package var failure: String? {
            guard let exitCode else { return "was killed by signal \(signal)" }
            return exitCode == 0 ? nil : "exited with status \(exitCode)"
        }
    }

    package struct StartFailure: Error {
        package let errno: Int32
    }

    private let path: String
    /// The first is the name that the program sees as its own.
    private let arguments: [String]
    /// Nil passes on that of this process.
    private let environment: [String]?
    /// The time limit. A program without one shares the caller's terminal, and is interrupted from there.
    private let seconds: Int?
    package var input: [UInt8] = []
    package var maxMessageBytes: Int = 16 << 10

    package init(_ path: String, arguments: [String], environment: [String]? = nil, seconds: Int? = nil) {
        self.path = path
        self.arguments = arguments
        self.environment = environment
        self.seconds = seconds
    }

    /// The number of programs that run. `reapOrphans` must not take the exit status of one.
    private static let runningCount = Mutex(0)

    /// Reaps what programs have left running. In a container the server is process 1, and inherits those processes.
    package static func reapOrphans() {
        guard getpid() == 1 else { return }
        runningCount.withLock { count in while count == 0, waitpid(-1, nil, WNOHANG) > 0 {} }
    }

    /// Searches `PATH`.
    package static func locate(_ name: String) -> String? {
        let directories = getenv("PATH").map {
            ByteText.text(Array(UnsafeRawBufferPointer(start: $0, count: strlen($0))))
        }
        return (directories ?? "/usr/bin").split(separator: ":").map { "\($0)/\(name)" }.first {
            access(cString($0), X_OK) == 0 && !FileOperations.isDirectory($0)
        }
    }

    /// Splits at blanks and control characters.
    package static func words(in text: [UInt8]) -> [String] {
        text.split { $0 <= 0x20 || $0 == 0x7F }.map { String(decoding: $0, as: UTF8.self) }
    }

    /// Blocks until the program has ended. It shares the standard output and error of this process, and gets no input.
    package func runAttached(onStart: () -> Void) throws(StartFailure) -> Outcome {
        let pid = try spawn(input: nil, output: STDOUT_FILENO, messages: STDERR_FILENO, isPrivate: false)
        onStart()
        var outcome = Outcome()
        while waitpid(pid, &outcome.status, 0) < 0, errno == EINTR {}
        return outcome
    }

    /// Blocks until the program has ended, and collects what it prints.
    ///
    /// - Parameters:
    ///   - label: Names the program in errors, because its arguments may contain a password.
    ///   - separatesOutput: False adds the standard output to `messages`.
    ///   - readLine: Gets each line of the standard output as it arrives, if that is separated. An error ends the program.
    package func run(
        as label: String, _ cancellation: CancellationToken, separatesOutput: Bool = true,
        readLine: (ArraySlice<UInt8>) throws(StorageError) -> Void = { _ in }
    ) throws(StorageError) -> Outcome {
        Self.runningCount.withLock { $0 += 1 }
        defer { Self.runningCount.withLock { $0 -= 1 } }
        // The writing ends stay open here too, so that `poll` waits when the program has closed them.
        let output = try makeChannel(for: label)
        defer { for end in output { close(end) } }
        let messages = try makeChannel(for: label)
        defer { for end in messages { close(end) } }
        // A program can open a pipe as /dev/stdin, but not a socket.
        var feed: [Int32] = [-1, -1]
        defer { for end in feed where end >= 0 { close(end) } }
        guard
            input.isEmpty
                || pipe(&feed) == 0 && fcntl(feed[1], F_SETFL, O_NONBLOCK) + fcntl(feed[1], F_SETFD, FD_CLOEXEC) == 0
        else {
            throw .failed("cannot start \(label): \(FileOperations.errorText(errno))")
        }
        var unwritten = input[...]
        let pid: pid_t
        do {
            pid = try spawn(
                input: input.isEmpty ? nil : feed[0], output: separatesOutput ? output[1] : messages[1],
                messages: messages[1], isPrivate: true)
        } catch { throw .failed("cannot start \(path): \(FileOperations.errorText(error.errno))") }
        ScratchPaths.add(writer: pid)
        defer { ScratchPaths.release(writer: pid) }
        let start = SuspendingClock.now
        var outcome = Outcome()
        var hasEnded = false
        defer {
            if !hasEnded {
                kill(seconds == nil ? pid : -pid, SIGKILL)
                waitpid(pid, nil, 0)
            }
        }
        var unread: [UInt8] = []
        while true {
            if !hasEnded {
                let result = waitpid(pid, &outcome.status, WNOHANG)
                hasEnded = result != 0
                guard result >= 0 else { throw .failed("cannot wait for \(label): \(FileOperations.errorText(errno))") }
            }
            if !unwritten.isEmpty {
                unwritten.removeFirst(max(0, unwritten.withUnsafeBytes { write(feed[1], $0.baseAddress, $0.count) }))
                if unwritten.isEmpty { close(feed.removeLast()) }
            }
            if let bytes = Self.read(messages[0]) {
                outcome.messages = Array((outcome.messages + bytes).suffix(maxMessageBytes))
            }
            if let bytes = Self.read(output[0]) {
                unread += bytes
                let end = unread.lastIndex(of: UInt8(ascii: "\n")).map { $0 + 1 } ?? 0
                for line in unread[..<end].split(separator: UInt8(ascii: "\n")) { try readLine(line) }
                unread.removeFirst(end)
            } else if hasEnded {
                if !unread.isEmpty { try readLine(unread[...]) }
                return outcome
            }
            if hasEnded { continue }
            if let seconds, cancellation.isCancelledAfterPause() || SuspendingClock.now > start + .seconds(seconds) {
                let reason =
                    cancellation.isCancelled ? "was cancelled" : "did not end within \(seconds) s and was killed"
                throw .failed("\(label) \(reason)")
            }
            var requests = [output[0], messages[0]].map { pollfd(fd: $0, events: Int16(POLLIN), revents: 0) }
            poll(&requests, 2, 20)
        }
    }

    private func makeChannel(for label: String) throws(StorageError) -> [Int32] {
        var ends: [Int32] = [-1, -1]
        guard socketpair(AF_UNIX, Int32(SOCK_STREAM.rawValue | SOCK_CLOEXEC.rawValue), 0, &ends) == 0 else {
            throw .failed("cannot start \(label): \(FileOperations.errorText(errno))")
        }
        return ends
    }

    /// Returns nil if nothing has arrived.
    private static func read(_ descriptor: Int32) -> [UInt8]? {
        let bytes = [UInt8](unsafeUninitializedCapacity: 1 << 18) { buffer, count in
            count = max(0, recv(descriptor, buffer.baseAddress, buffer.count, Int32(MSG_DONTWAIT)))
        }
        return bytes.isEmpty ? nil : bytes
    }

    package static func absolute(_ path: String) -> String {
        guard !path.hasPrefix("/"), let directory = getcwd(nil, 0) else { return path }
        defer { free(directory) }
        return String(cString: directory) + "/" + path
    }

    /// Starts it without the caller's descriptors and signal settings. Its own process group lets a timeout kill
    /// its children.
    ///
    /// - Parameter isPrivate: Whether only this user may read the files that it writes, because they hold values.
    private func spawn(input: Int32?, output: Int32, messages: Int32, isPrivate: Bool) throws(StartFailure) -> pid_t {
        var actions = posix_spawn_file_actions_t()
        var attributes = posix_spawnattr_t()
        posix_spawn_file_actions_init(&actions)
        posix_spawnattr_init(&attributes)
        defer {
            posix_spawn_file_actions_destroy(&actions)
            posix_spawnattr_destroy(&attributes)
        }
        posix_spawn_file_actions_addopen(&actions, STDIN_FILENO, "/dev/null", O_RDONLY, 0)
        if let input { posix_spawn_file_actions_adddup2(&actions, input, STDIN_FILENO) }
        posix_spawn_file_actions_adddup2(&actions, output, STDOUT_FILENO)
        posix_spawn_file_actions_adddup2(&actions, messages, STDERR_FILENO)
        for descriptor in FileOperations.names(in: "/proc/self/fd").compactMap({ Int32($0) })
        where descriptor > STDERR_FILENO && fcntl(descriptor, F_GETFD) & FD_CLOEXEC == 0 {
            posix_spawn_file_actions_addclose(&actions, descriptor)
        }
        var none = sigset_t()
        var all = sigset_t()
        sigemptyset(&none)
        sigfillset(&all)
        // A program under `nohup` must survive a hangup.
        if seconds == nil { sigdelset(&all, SIGHUP) }
        posix_spawnattr_setsigmask(&attributes, &none)
        posix_spawnattr_setsigdefault(&attributes, &all)
        posix_spawnattr_setflags(
            &attributes,
            Int16(POSIX_SPAWN_SETSIGMASK | POSIX_SPAWN_SETSIGDEF | (seconds == nil ? 0 : POSIX_SPAWN_SETPGROUP)))
        let words: [UnsafeMutablePointer<CChar>?] = arguments.map { strdup(Self.cString($0)) }
        let variables: [UnsafeMutablePointer<CChar>?] = (environment ?? []).map { strdup(Self.cString($0)) }
        defer { for text in words + variables { free(text) } }
        var pid: pid_t = 0
        // A child can get its umask only from this process; the lock keeps two starts from restoring each other's.
        let result: Int32 = Self.runningCount.withLock { _ in
            let mask: mode_t? = isPrivate ? umask(0o077) : nil
            defer { if let mask { umask(mask) } }
            return environment == nil
                ? posix_spawn(&pid, Self.cString(path), &actions, &attributes, words + [nil], environ)
                : posix_spawn(&pid, Self.cString(path), &actions, &attributes, words + [nil], variables + [nil])
        }
        guard result == 0 else { throw StartFailure(errno: result) }
        return pid
    }

    private static func cString(_ text: String) -> [CChar] {
        ByteText.bytes(text).map(CChar.init(truncatingIfNeeded:)) + [0]
    }
}
