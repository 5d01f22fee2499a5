import Glibc

/// Standard input, output and error.
package enum StandardDescriptors {
    /// Opens `/dev/null` on any of them that the parent process closed. Call before opening anything else: a data file
    /// that got one of these numbers would have error messages written into it.
    package static func open() {
        for descriptor in [STDIN_FILENO, STDOUT_FILENO, STDERR_FILENO] where fcntl(descriptor, F_GETFD) < 0 {
            // `open` returns the lowest free number, which is this one.
            _ = Glibc.open("/dev/null", O_RDWR)
        }
    }

    /// Writes a short error message for a program that cannot start.
    package static func writeError(_ text: String) {
        let bytes = Array(text.utf8)
        // A failure here cannot be reported anywhere.
        _ = write(STDERR_FILENO, bytes, bytes.count)
    }
}
