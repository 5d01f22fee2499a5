import GoCompat

/// Finds the values of archive options that would mean something else here than in other backup tools.
package enum ArchiveArguments {
    /// Returns the reason to reject the value of `--archive-dir`. Each of these is a valid relative path, so the archive
    /// would be on the member's own disk, and be lost with it.
    package static func problem(withDirectory path: String) -> String? {
        let first = path.prefix { $0 != "/" }
        let literal = "If a directory has that name, put ./ before it"
        if first.contains(":") {
            // The value is not quoted, because an address may contain a password.
            return "--archive-dir takes a local directory, not the address of a bucket or a host. "
                + "Use --archive-remote, or mount the share. \(literal)"
        }
        guard let character = first.first, "~$\"'".contains(character) else { return nil }
        return "--archive-dir begins with \(character), which only a shell interprets. "
            + "Give the full path, or use --archive-remote for a bucket. \(literal)"
    }

    /// Returns the reason to reject a retention such as `6m` or `6m15d`, which restic and Borg read as months.
    package static func problem(withRetention text: String, flag: String) -> String? {
        let number = text.prefix { "+.0123456789".contains($0) }
        guard text.dropFirst(number.count).first == "m", text.last != "s",
            let nanoseconds = GoLiteral.duration("\(number)m"), nanoseconds > 0
        else { return nil }
        let seconds = nanoseconds / 1_000_000_000
        // A month has 30 days, and a minute 60 seconds.
        return "\(flag): \(number)m could mean minutes or months. "
            + "Write \(seconds)s for minutes, or \(seconds / 2)d for months"
    }
}
