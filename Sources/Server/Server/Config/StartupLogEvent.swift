import Logging

/// A log line produced before logging is set up. The caller writes it afterwards.
package struct StartupLogEvent: Equatable, Sendable {
    package let level: Logger.Level
    /// The package name etcd would log under, such as `pkg/flags`.
    package let label: String
    package let text: String

    package init(_ level: Logger.Level, _ label: String, _ text: String) {
        self.level = level
        self.label = label
        self.text = text
    }

    static func ignoredFlag(_ name: String) -> StartupLogEvent {
        StartupLogEvent(.warning, "pkg/flags", "flag \"-\(name)\" is no longer supported - ignoring.")
    }
}

extension [StartupLogEvent] {
    mutating func log(_ level: Logger.Level, _ text: String, label: String = "etcdmain") {
        append(StartupLogEvent(level, label, text))
    }
}
