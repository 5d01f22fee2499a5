import GoCompat

/// The `schedule` of a CronJob: the five fields of crontab(5), or a macro such as `@daily`.
struct CronSchedule {
    private static let macros = [
        "@hourly": "0 * * * *", "@daily": "0 0 * * *", "@midnight": "0 0 * * *", "@weekly": "0 0 * * 0", "@monthly": "0 0 1 * *",
        "@yearly": "0 0 1 1 *", "@annually": "0 0 1 1 *",
    ]
    private static let ranges = [0...59, 0...23, 1...31, 1...12, 0...6]
    private static let months = "- jan feb mar apr may jun jul aug sep oct nov dec".split(separator: " ")
    private static let weekdays = "sun mon tue wed thu fri sat".split(separator: " ")

    /// The values of the minute, the hour, the day, the month and the weekday.
    private var fields: [Set<Int>] = []
    /// If both the day and the weekday are restricted, either suffices.
    private let needsBothDays: Bool

    /// Returns a warning if the CronJob has missed a run, which its controller then starts. `now` is in seconds since 1970.
    static func caveat(forCronJob tree: JSONValue, now: Int64) -> String? {
        guard let spec = tree.member("spec"), spec.member("suspend") != .bool(true) else { return nil }
        guard let schedule = spec.member("schedule")?.scalarText.flatMap(CronSchedule.init),
            ["UTC", "Etc/UTC"].contains(spec.member("timeZone")?.scalarText ?? "UTC")
        else { return "it will run at once if it has missed a run" }
        let last = (tree.member("status", "lastScheduleTime") ?? tree.member("metadata", "creationTimestamp"))?.scalarText
        let limit = min(spec.member("startingDeadlineSeconds")?.count ?? .max, 366 * 86_400)
        let start = max((last.flatMap(RFC3339.nanoseconds(parsing:)) ?? 0) / 1_000_000_000, now - Int64(limit))
        return stride(from: now - now % 60, to: start, by: -60).contains(where: schedule.matches)
            ? "it has missed a run, and will run at once" : nil
    }

    private init?(_ text: String) {
        let words = (Self.macros[text] ?? text).lowercased().split(separator: " ")
        guard words.count == 5 else { return nil }
        needsBothDays = [words[2], words[4]].contains { $0 == "*" || $0 == "?" }
        for (word, range) in zip(words, Self.ranges) {
            let terms = word.split(separator: ",").map { Self.values(of: $0, in: range) }
            guard !terms.contains([]) else { return nil }
            fields.append(Set(terms.joined()))
        }
    }

    /// Empty if the term is malformed.
    private static func values(of term: Substring, in range: ClosedRange<Int>) -> [Int] {
        let parts = term.split(separator: "/")
        guard let span = parts.first, let step = parts.count == 1 ? 1 : UInt8(parts[1]), step > 0 else { return [] }
        var bounds = span.split(separator: "-").compactMap { Int($0) ?? months.firstIndex(of: $0) ?? weekdays.firstIndex(of: $0) }
        if span == "*" || span == "?" { bounds = [range.lowerBound, range.upperBound] }
        if bounds.count == 1 { bounds.append(parts.count == 1 ? bounds[0] : range.upperBound) }
        guard bounds.count == 2, bounds.allSatisfy(range.contains) else { return [] }
        return Array(stride(from: bounds[0], through: bounds[1], by: Int(step)))
    }

    private func matches(_ seconds: Int64) -> Bool {
        let time = CivilTime(unixSeconds: seconds)
        guard fields[0].contains(time.minute), fields[1].contains(time.hour), fields[3].contains(time.month) else { return false }
        let days = [fields[2].contains(time.day), fields[4].contains(time.weekday)]
        return needsBothDays ? !days.contains(false) : days.contains(true)
    }
}
