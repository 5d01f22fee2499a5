import Logging

/// The pace of a loop that asks the listed members, and the log of why it waits.
struct WaitLog {
    private let subject: String
    private let label: String
    private var reported = Set<String>()
    private var round = 0

    static let pause = Duration.milliseconds(250)
    private static let roundsBetweenReports = 60

    /// - Parameter subject: The start of each line, before the reason.
    init(_ subject: String, label: String = "auto-join") {
        self.subject = subject
        self.label = label
    }

    /// Ends a round. Logs each reason once in 15 s or so, also if it alternates with another, as network errors do.
    mutating func report(_ reason: String) {
        if round % Self.roundsBetweenReports == 0 { reported.removeAll() }
        if reported.insert(reason).inserted { Logger(label: label).notice("\(subject): \(reason)") }
        round += 1
    }
}
