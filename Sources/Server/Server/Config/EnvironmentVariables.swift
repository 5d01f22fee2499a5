import GoCompat

/// The `ETCD_*` variables: each flag's name in upper case, with `_` for `-`.
struct EnvironmentVariables {
    private let environment: [String: String]

    /// With any of these, the configuration is not one of etcd 0.4.
    private static let currentAddressOptions: [String] = [
        "listen-client-urls", "advertise-client-urls", "listen-peer-urls", "initial-advertise-peer-urls",
        "initial-cluster", "discovery-srv", "discovery-endpoints",
    ]

    init(_ environment: [String: String]) { self.environment = Self.normalized(environment) }

    /// The value of an option's variable; nil when it is unset or empty.
    func value(of option: String) -> String? {
        OptionTable.option(option).flatMap { given($0).first?.value }
    }

    /// The variables of an option that are set and not empty.
    func given(_ option: Option) -> [(name: String, value: String)] {
        option.variables.compactMap { name in environment[name].flatMap { $0.isEmpty ? nil : (name, $0) } }
    }

    /// Adds the variables that no flag overrides to `settings`, and logs which were used, shadowed or unknown. An empty
    /// variable counts as unset.
    ///
    /// - Throws: `.verification` for an invalid value.
    func merge(into settings: inout Settings, notices: inout [StartupLogEvent]) throws(StartupError) {
        var known: Set<String> = []
        let current = Self.currentAddressOptions.first { settings.isGiven($0) || value(of: $0) != nil }
        for option in OptionTable.all.sorted(by: { $0.name < $1.name }) {
            known.formUnion(option.variables)
            for (name, value) in given(option) {
                // etcd ignores these variables, so clients use some of their names, such as ETCD_PEERS.
                if let current, OptionTable.legacyNames.contains(option.name) {
                    let text = "environment variable \(name) of etcd 0.4 is ignored, because --\(current) is set"
                    notices.log(.warning, text, label: "pkg/flags")
                    continue
                }
                try Self.merge(value, of: option, named: name, into: &settings, notices: &notices)
            }
        }
        for (name, value) in environment.sorted(by: { $0.key < $1.key })
        where name.hasPrefix("ETCD_") && !known.contains(name) {
            // Container images have variables of their own, such as Bitnami's ETCD_ROOT_PASSWORD.
            let isSecret = value.contains("@") || ["PASS", "SECRET", "KEY", "TOKEN"].contains { name.contains($0) }
            let shown = isSecret ? "***" : value
            notices.log(.warning, "unrecognized environment variable \(name)=\(shown)", label: "pkg/flags")
        }
    }

    /// Removes the artefacts of an environment file written on Windows: a byte order mark in the first name and a
    /// carriage return at the end of each value.
    private static func normalized(_ environment: [String: String]) -> [String: String] {
        var normalized: [String: String] = [:]
        for (name, value) in environment where name.contains("ETCD_") {
            let hasBOM = name.unicodeScalars.first == "\u{feff}"
            let plain = hasBOM ? String(name.unicodeScalars.dropFirst()) : name
            guard plain.hasPrefix("ETCD_"), !hasBOM || environment[plain] == nil else { continue }
            normalized[plain] = value.unicodeScalars.last == "\r" ? String(value.unicodeScalars.dropLast()) : value
        }
        return normalized
    }

    private static func merge(
        _ value: String, of option: Option, named variable: String, into settings: inout Settings,
        notices: inout [StartupLogEvent]
    ) throws(StartupError) {
        if option.support == .retired {
            notices.append(.ignoredFlag(option.name))
            return
        }
        // etcd reads these two as well, but they have no effect once the command line is parsed.
        guard option.name != "version", option.name != "help" else { return }
        // A URL has its password before an at sign, and a remote of rclone in a parameter.
        let isSecret =
            value.contains("@") || ["discovery-user", "discovery-password", "archive-command"].contains(option.name)
            || value.contains("=") && ["archive-remote", "initial-restore"].contains(option.name)
        let shown = isSecret ? "***" : value
        if settings.source(of: option.name) == .flag {
            notices.log(
                .warning,
                "environment variable \(variable)=\(shown) is shadowed by the command-line flag --\(option.name)",
                label: "pkg/flags")
            return
        }
        if let problem = option.validationError(value) {
            throw .verification("invalid value \(GoFormat.quoted(value)) for \(variable): \(problem)")
        }
        if settings.isGiven(option.name), settings.text(option.name) != value {
            throw .verification("\(option.variable) and \(variable) have different values. Remove one of them")
        }
        settings.set(option.name, to: value, from: .environment)
        notices.log(.info, "recognized and used environment variable \(variable)=\(shown)", label: "pkg/flags")
    }
}
