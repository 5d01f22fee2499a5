import GoCompat

/// Formats timestamps as RFC 3339 in UTC, and parses absolute and relative times.
package enum TimestampFormat {
    /// Formats nanoseconds since the Unix epoch, for example as `2026-11-21T11:22:33.123456789Z`.
    package static func format(_ time: Int64) -> String {
        RFC3339(nanoseconds: time).text(.nanoseconds)
    }

    /// Parses an RFC 3339 timestamp (`2026-11-21T11:22:33Z`, optionally with a fraction or an offset), a date (midnight UTC), or
    /// a duration before `now` such as `90s`, `15m`, `2h30m`, `3d` or `1h ago`.
    ///
    /// - Returns: Nanoseconds since the Unix epoch; nil if the text is invalid or the result overflows `Int64`.
    package static func parse(_ text: String, now: Int64) -> Int64? {
        guard text.first?.isNumber == true, text != "0" else { return nil }
        let duration = text.hasSuffix(" ago") ? String(text.dropLast(4)) : text
        guard let age = GoLiteral.duration(duration, allowsDays: true) else { return RFC3339.nanoseconds(parsing: text) }
        let (time, overflow) = now.subtractingReportingOverflow(age)
        return overflow ? nil : time
    }
}
