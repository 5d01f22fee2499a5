/// The output of `--help`: the usage on standard error, the flags on standard output.
enum HelpText {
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
        var text = ""
        for group in OptionTable.groups {
            text += (text.isEmpty ? "" : "\n") + group.title + ":\n"
            for option in group.options where isListed(option) {
                text += "  --\(option.name) '\(option.defaultValue)'\n    \(option.help)\(supportNote(option))\n"
            }
        }
        return text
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
