#if canImport(Glibc)
    import Glibc
#elseif canImport(Musl)
    import Musl
#endif

/// The command-line arguments of the process.
package enum ProcessArguments {
    /// The arguments, starting with the program name; nil if they cannot be determined.
    ///
    /// Swift locates them relative to the environment in memory, and a statically linked runtime does so only after preloaded
    /// libraries have been initialised. If one of those sets a variable, the environment moves and Swift finds no arguments.
    /// Treating that as an empty command line would silently start the program with default options.
    package static var all: [String]? { choose(CommandLine.arguments) { contents(of: "/proc/self/cmdline") } }

    /// - Parameter kernel: Returns the NUL-terminated arguments as the kernel stores them; nil if they are unavailable.
    static func choose(_ known: [String], kernel: () -> [UInt8]?) -> [String]? {
        guard known.isEmpty else { return known }
        guard var bytes = kernel(), !bytes.isEmpty else { return nil }
        // An argument may be empty. The last NUL terminates an argument and does not start another.
        if bytes.last == 0 { bytes.removeLast() }
        return bytes.split(separator: 0, omittingEmptySubsequences: false).map { String(decoding: $0, as: UTF8.self) }
    }

    /// The error message for when `all` is nil.
    package static let unavailableMessage =
        "cannot read the command line: it is empty, and /proc/self/cmdline is empty or unreadable\n"

    private static func contents(of path: String) -> [UInt8]? {
        let descriptor = open(path, O_RDONLY | O_CLOEXEC)
        guard descriptor >= 0 else { return nil }
        defer { close(descriptor) }
        var bytes: [UInt8] = []
        var chunk = [UInt8](repeating: 0, count: 64 << 10)
        while true {
            let count = read(descriptor, &chunk, chunk.count)
            if count < 0, errno == EINTR { continue }
            guard count >= 0 else { return nil }
            if count == 0 { return bytes }
            bytes.append(contentsOf: chunk.prefix(count))
        }
    }
}
