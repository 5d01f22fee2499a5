import Logging
import Synchronization

/// The process-wide minimum log level. It can change at run time (`PUT /config/local/log`).
package enum LogThreshold {
    private static let currentIndex = Atomic<Int>(indexByLevel[.info] ?? 0)
    private static let levels = Logger.Level.allCases
    private static let indexByLevel = Dictionary(uniqueKeysWithValues: levels.enumerated().map { ($1, $0) })

    package static var current: Logger.Level {
        get { levels[currentIndex.load(ordering: .relaxed)] }
        set { currentIndex.store(indexByLevel[newValue] ?? 0, ordering: .relaxed) }
    }

    /// - Parameter name: An upper-case level name of etcd's log library (capnslog), whose most severe level maps to
    ///   critical.
    /// - Returns: False if the name is unknown; the level is then unchanged.
    package static func set(named name: String) -> Bool {
        let level: Logger.Level
        switch name {
        case "CRITICAL", "C": level = .critical
        case "ERROR", "0", "E": level = .error
        case "WARNING", "1", "W": level = .warning
        case "NOTICE", "2", "N": level = .notice
        case "INFO", "3", "I": level = .info
        case "DEBUG", "4", "D": level = .debug
        case "TRACE", "5", "T": level = .trace
        default: return false
        }
        current = level
        Logger(label: "etcdserver/api/etcdhttp").notice("globalLogLevel set to \"\(level.rawValue.uppercased())\"")
        return true
    }
}
