import GoCompat
import Logging

/// The logging options.
extension ServerConfiguration {
    /// Accepts what Go's `zap` accepts, in any case. swift-log has nothing above critical.
    static func logLevel(named name: String) -> Logger.Level? {
        switch name.lowercased() {
        case "debug": .debug
        case "info": .info
        case "warn", "warning": .warning
        case "error": .error
        case "dpanic", "panic", "fatal": .critical
        default: nil
        }
    }

    package enum LogOutput: Equatable, Sendable {
        case standardError, standardOutput
        /// systemd's journal, or standard error if there is none.
        case journal
        /// Reopened on SIGHUP.
        case file(String)
    }

    /// Without `--log-format` and `--logger`, any other logging option of etcd 3.5 selects its format, JSON.
    static func logFormat(_ settings: Settings) -> LogFormat {
        if settings.isGiven("log-format") { return LogFormat(rawValue: settings.text("log-format")) ?? .text }
        if settings.isGiven("logger") { return settings.text("logger") == "zap" ? .json : .text }
        return ["log-level", "log-outputs", "enable-log-rotation"].contains(where: settings.isGiven) ? .json : .text
    }

    /// Every line goes to every output. Never empty.
    var logOutputs: [LogOutput] {
        var outputs: [LogOutput] = []
        for item in Blanks.items(settings.text("log-outputs")) {
            let output: LogOutput =
                switch item {
                case "default", "stderr", "/dev/stderr": .standardError
                case "stdout", "/dev/stdout": .standardOutput
                case "systemd/journal": .journal
                default: .file(item.hasPrefix("file:///") ? String(item.dropFirst("file://".count)) : item)
                }
            if !outputs.contains(output) { outputs.append(output) }
        }
        return outputs.isEmpty ? [.standardError] : outputs
    }

    /// Nil unless `--enable-log-rotation` is set.
    static func logRotation(_ settings: Settings) throws(StartupError) -> LogRotation? {
        guard settings.boolean("enable-log-rotation") else { return nil }
        let outputs = Blanks.items(settings.text("log-outputs"))
        if outputs.count <= 1, outputs.allSatisfy(["default", "stderr", "stdout"].contains) {
            throw .verification("--enable-log-rotation needs a file to rotate. Name one in --log-outputs")
        }
        return try LogRotation(
            json: settings.isGiven("log-rotation-config-json") ? settings.text("log-rotation-config-json") : "{}")
    }
}
