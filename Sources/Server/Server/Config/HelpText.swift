/// The output of `--help`: the usage on standard error, the flags on standard output.
enum HelpText {
    private static let columns = 100

    /// Precedes the flags.
    private static let introduction = """
        etclite is a replicated key-value store that speaks etcd's v2 and v3 APIs, and keeps its data in
        SQLite. It takes etcd's flags, also as ETCD_ variables or in a YAML file.

        Most useful:
          etclite --data-dir DIR           Run a single member, for clients on localhost:2379.
          etclite --config-file FILE       Run a member of a cluster; see docs/production.md.
          etclitectl status                Is the cluster healthy?
          etcliteutl status DIR            What does a data directory hold?


        """

    static let usage = """
        Usage:

          etclite [flags]
            Start a server.

          etclite --version
            Show the version.

          etclite -h | --help
            Show this text and the list of flags.

          etclite completion bash|zsh|fish|man
            Print a shell completion script or the manual page.

          etclite gateway start [flags]
            Forward TCP connections to the members of a cluster.

          etclite --config-file PATH
            Read options from a YAML file; other flags and environment variables are then ignored.


        """

    static var flags: String {
        let groups = OptionTable.groups.map { group in
            group.title + ":\n"
                + group.options.filter(isListed).map {
                    "  --\($0.name) '\($0.defaultValue)'\n" + wrapped($0.help + supportNote($0))
                }.joined()
        }
        return introduction + groups.joined(separator: "\n")
    }

    /// Indents a description, and breaks it into lines. None begins with a flag, which would look like a new entry.
    private static func wrapped(_ description: String) -> String {
        var lines = ["   "]
        for word in description.split(separator: " ") {
            if lines[lines.count - 1].count + 1 + word.count > columns, !word.hasPrefix("-") { lines.append("   ") }
            lines[lines.count - 1] += " " + word
        }
        return lines.joined(separator: "\n") + "\n"
    }

    static func isListed(_ option: Option) -> Bool { option.support != .retired }

    static func supportNote(_ option: Option) -> String {
        switch option.support {
        case .supported, .bootstrapOnly, .retired: ""
        case .inert: option.help == "No effect." ? "" : " No effect."
        case .ignored(let reason): " No effect: \(reason)."
        }
    }
}
