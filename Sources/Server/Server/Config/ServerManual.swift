import OperatorText

/// The server's manual page and shell completion, generated from `OptionTable` and `HelpText`.
enum ServerManual {
    static let manual = ProgramManual(
        name: "etclite", aliases: ["etcd"], summary: "an etcd-compatible distributed key-value store built on SQLite",
        version: BuildVersion.etclite, chapter: 8,
        synopsis: ["etclite [flags]", "etclite completion bash|zsh|fish|man"],
        options: OptionTable.groups.map { group in
            (group.title + " flags", group.options.filter(HelpText.isListed).map(describe))
        }, commands: [ProgramManual.completionCommand()],
        sections: [
            ProgramManual.Section("Description", [HelpText.usage], isPreformatted: true),
            ProgramManual.Section(
                "Environment",
                [
                    "Each flag can be set by an environment variable: ETCD_ followed by the flag's name in upper case, with _ for -. For example, ETCD_DATA_DIR sets --data-dir. A flag overrides its variable. Flags, variables and keys of the config file are also accepted with the prefix experimental-. With --config-file, all other flags and variables are ignored.",
                    "NOTIFY_SOCKET and WATCHDOG_USEC are set by systemd. The server reports when it is ready to serve clients, reloading or stopping, and sends watchdog pings.",
                ]),
            ProgramManual.Section(
                "Signals",
                [
                    "SIGTERM, SIGINT: shut down gracefully. The server transfers leadership, completes pending requests, flushes its data and terminates by the same signal. As PID 1 it exits with status 0.",
                    "SIGHUP: reload the TLS certificates, reopen the log files and reset the log level to the configured one, rereading the config file. If the terminal in which the server was started has been closed, SIGHUP acts like SIGTERM.",
                ]),
            ProgramManual.Section(
                "Exit status",
                [
                    "0 after printing the help or version, or when the cluster has removed this member. 1 after an error, whose reason is at the end of the log. 2 for an unknown flag or an invalid flag value."
                ]),
        ], seeAlso: ["etclitectl (1)", "etcliteutl (1)"])

    private static func describe(_ option: Option) -> ProgramManual.Option {
        let value: ProgramManual.Option.Value =
            switch option.kind {
            case .boolean: .none
            case .path: option.name.hasSuffix("-dir") ? .directory : .file
            case .choice(let words): .words(words)
            case .text, .unsigned, .signed, .duration, .durationWithDays, .milliseconds, .size, .urls, .origins, .list,
                .featureGates, .address,
                .bindAddress:
                .any
            }
        let defaultNote =
            option.defaultValue.isEmpty || option.kind == .boolean ? "" : " Default: \(option.defaultValue)."
        return ProgramManual.Option(
            ["--" + option.name], value, option.help + HelpText.supportNote(option) + defaultNote)
    }
}
