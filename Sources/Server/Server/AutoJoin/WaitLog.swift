import Logging

/// The pace of a loop that asks the listed members, and the log of why it waits.
struct WaitLog {
    private let subject: String
    private var reported = ""
    private var round = 0

    static let pause = Duration.milliseconds(250)
    private static let roundsBetweenReports = 60

    /// - Parameter subject: The start of each line, before the reason.
    init(_ subject: String) { self.subject = subject }

    /// Ends a round. Logs the reason if it is new, and otherwise every 15 s or so.
    mutating func report(_ reason: String) {
        if reason != reported || round % Self.roundsBetweenReports == 0 {
            Logger(label: "auto-join").notice("\(subject): \(reason)")
        }
        reported = reason
        round += 1
    }
}
