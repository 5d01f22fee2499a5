import GoCompat
import Logging
import OperatorText

/// The result of parsing the options: run the server, or print a text and exit.
package enum Launch: Sendable {
    /// `notices` are the log events so far, in order.
    case run(ServerConfiguration, notices: [StartupLogEvent])
    /// `stderr` may contain formatted log lines.
    case exit(code: Int32, stdout: String, stderr: String)
}

/// Reads the command line, environment and config file, and runs every check that needs neither a port nor a database.
///
/// - Parameters:
///   - arguments: The command line without the program name.
///   - environment: All environment variables of the process.
package func launch(
    arguments: [String], environment: [String: String], hostEnvironment: HostEnvironment = .live
) -> Launch {
    var attempt = LaunchAttempt(hostEnvironment: hostEnvironment)
    do throws(StartupError) {
        return try attempt.configure(arguments, environment)
    } catch {
        return attempt.report(error)
    }
}

/// Parses the same command line again, to pick up changes in the config file. Logs the error and returns nil if that
/// fails.
func reloadConfiguration(_ arguments: [String], _ environment: [String: String]) -> ServerConfiguration? {
    var attempt = LaunchAttempt(hostEnvironment: .live)
    do throws(StartupError) {
        if case .run(let configuration, _) = try attempt.configure(arguments, environment) { return configuration }
    } catch {
        Logger(label: "etcdmain").error("cannot reload the configuration, keeping the current one: \(error.reason)")
    }
    return nil
}

private struct LaunchAttempt {
    let hostEnvironment: HostEnvironment
    var notices: [StartupLogEvent] = []
    /// The format of lines that are logged before the logger exists.
    var format = LogFormat.text

    mutating func configure(_ arguments: [String], _ environment: [String: String]) throws(StartupError) -> Launch {
        if arguments.first == "completion" {
            guard arguments.count == 2, let text = ServerManual.manual.text(for: arguments[1]) else {
                throw .plain("usage: etclite completion bash|zsh|fish|man")
            }
            return .exit(code: 0, stdout: text, stderr: "")
        }
        let reader = try ArgumentReader(arguments)
        if reader.isHelpRequested { return .exit(code: 0, stdout: HelpText.flags, stderr: HelpText.usage) }
        if reader.settings.boolean("version") { return .exit(code: 0, stdout: BuildVersion.text, stderr: "") }
        notices = reader.notices
        var settings = reader.settings
        let variables = EnvironmentVariables(environment)
        if let path = settings.isGiven("config-file")
            ? settings.text("config-file") : variables.value(of: "config-file")
        {
            settings = try readConfigFile(path, ignoring: settings, variables)
        } else {
            try variables.merge(into: &settings, notices: &notices)
        }
        format = ServerConfiguration.logFormat(settings)
        notices += try FeatureGates.apply(to: &settings)
        try LegacyAddresses.translate(&settings, hostEnvironment: hostEnvironment)
        try StartupChecks.verify(settings)

        var configuration = ServerConfiguration(settings, hostEnvironment: hostEnvironment)
        configuration.joinPeers = try LegacyAddresses.peers(
            settings, own: configuration.initialAdvertisePeerURLs, hostEnvironment: hostEnvironment)
        logIdentity(configuration, settings)
        let survey = try DataDirectorySurvey(
            configuration.dataDirectory, importsEtcd: configuration.importsEtcd,
            hostEnvironment: hostEnvironment)
        notices += survey.notices
        configuration.directoryState = survey.state
        // An existing member stays a member. etcd ignores `--proxy` silently here.
        if survey.holdsMember { configuration.proxyMode = .off }
        notices += try StartupChecks.verifySupport(
            settings, isBootstrapping: !survey.holdsMember, memberDirectory: configuration.memberDirectory,
            hostEnvironment: hostEnvironment)
        if survey.state != .empty {
            let kind = survey.holdsMember ? "member" : "proxy"
            notices.log(.notice, "the server is already initialized as \(kind) before, starting as etcd \(kind)...")
        }
        notices += configuration.summaryLines
        if !survey.holdsMember, !configuration.isProxy {
            try configuration.verifyBootstrapFlags(hostEnvironment: hostEnvironment)
        }
        return .run(configuration, notices: notices)
    }

    /// Reads the configuration file, which is then the only source of settings, as in etcd. Packages export permissive
    /// defaults as variables (`ETCD_CLIENT_CERT_AUTH=false`, clear-text URLs) and rely on the file to replace them.
    ///
    /// - Throws: Also when an ignored flag or variable requests a protection that the file does not set.
    private mutating func readConfigFile(
        _ path: String, ignoring flags: Settings, _ variables: EnvironmentVariables
    ) throws(StartupError) -> Settings {
        guard ByteText.isPlain(path) else { throw .verification(ByteText.rejection(of: "the value of --config-file")) }
        notices.log(
            .info,
            "Loading server configuration from \(GoFormat.quoted(path)). "
                + "Other configuration command line flags and environment variables will be ignored if provided.")
        var file = ConfigFile()
        do {
            // The warnings so far are printed before an error too.
            defer { notices += file.notices }
            try file.merge(hostEnvironment.requireFile(path))
        }
        var settings = file.settings
        for option in OptionTable.all where option.name != "config-file" {
            let flag = flags.source(of: option.name).map { _ in flags.text(option.name) }
            let sources: [(String, String?)] =
                [("flag --\(option.name)", flag)]
                + variables.given(option).map { ("environment variable \($0.name)", $0.value) }
            for case (let source, let value?) in sources {
                // etcd's file lacks these two, and ignoring the second could start the real import.
                let isImport = option.name == "import-etcd" && GoLiteral.bool(value) == true
                if isImport || option.name == "import-etcd-dry-run" && option.differsFromDefault(value: value) {
                    settings.set(option.name, to: "true", from: .flag)
                    continue
                }
                if ConfigFile.protections.contains(option.name), option.differsFromDefault(value: value),
                    !option.differsFromDefault(value: settings.text(option.name))
                {
                    throw .verification(
                        "\(source) would be ignored, because only the config file is used. Set \(option.name) in \(path), or remove it"
                    )
                }
                notices.log(.warning, "\(source) is ignored, because only the config file is used")
            }
        }
        return settings
    }

    private mutating func logIdentity(_ configuration: ServerConfiguration, _ settings: Settings) {
        notices.log(.info, "etcd Version: \(BuildVersion.etcdCompatibility)")
        notices.log(.info, "etclite Version: \(BuildVersion.etclite)")
        notices.log(.info, "Git SHA: \(BuildVersion.commit)")
        if !BuildVersion.isOptimized {
            let text =
                "this build is unoptimized, slow, and has test hooks; for real use, install a release or use tools/run --release"
            notices.log(.warning, text)
        }
        if !settings.isGiven("data-dir") {
            notices.log(.warning, "no data-dir provided, using default data-dir ./\(configuration.dataDirectory)")
        }
        let advertised = configuration.initialAdvertisePeerURLs + configuration.advertiseClientURLs
        let configured = settings.urls("initial-advertise-peer-urls") + settings.urls("advertise-client-urls")
        if let url = advertised.first(where: { !configured.contains($0) }) {
            notices.log(.info, "advertising using detected default host \(GoFormat.quoted(url.host))")
        }
    }

    func report(_ failure: StartupError) -> Launch {
        var stderr = lines(notices)
        switch failure {
        case .usage(let text):
            return .exit(code: 2, stdout: "", stderr: stderr + text + "\n" + HelpText.usage)
        case .verification(let reason, let further):
            let messages = ["error verifying flags, \(reason). See 'etclite --help'."] + further
            stderr += lines(messages.map { StartupLogEvent(.error, "etcdmain", $0) })
        case .plain(let text):
            stderr += text + "\n"
        case .fatal(let text):
            stderr += lines([StartupLogEvent(.critical, "etcdmain", NextStep.help.appended(to: text))])
        }
        return .exit(code: 1, stdout: "", stderr: stderr)
    }

    private func lines(_ notices: [StartupLogEvent]) -> String {
        notices.map { notice in
            String(
                decoding: format.bytes(level: notice.level, label: notice.label, ZapEntry(notice.text)), as: UTF8.self)
        }.joined()
    }
}

extension ServerConfiguration {
    /// The configuration summary that etcd logs at startup.
    var summaryLines: [StartupLogEvent] {
        var lines = [
            "name = \(name)",
            "data dir = \(dataDirectory)",
            "member dir = \(memberDirectory)",
            "heartbeat = \(heartbeatMilliseconds)ms",
            "election = \(electionMilliseconds)ms",
            "snapshot count = \(snapshotCount)",
            "advertise client URLs = \(advertiseClientURLs.map(\.text).joined(separator: ","))",
        ].map { StartupLogEvent(.info, "embed", $0) }
        if maxRequestBytes > 10_485_760 {
            lines.log(
                .warning, "MaxRequestBytes \(maxRequestBytes) exceeds maximum recommended size 10485760",
                label: "etcdserver")
        }
        return lines
    }
}
