/// Rewrites times as `date`, git, PostgreSQL and Go print them into the forms that our parsers accept. Any other text is
/// returned for those parsers to reject.
enum TypedTime {
    /// Months and years are missing, because their lengths vary.
    private static let units: [Substring: String] = [
        "sec": "s", "second": "s", "min": "m", "minute": "m", "hr": "h", "hour": "h", "day": "d",
    ]

    /// Completes the seconds and the zone as in RFC 3339. A time without a zone gets none.
    ///
    /// The name of a zone counts only if it is UTC. Go prints other names after the offset, which makes them redundant.
    static func timestamp(_ text: String) -> String {
        let pattern =
            #/(.{10}[Tt ]\d\d:\d\d)(:\d\d(?:[.,]\d+)?)? ?(?:(Z|z|UTC|GMT)|([+-]\d\d)(?::?(\d\d))?(?: [A-Z]{3,5})?)?/#
        guard let (_, start, seconds, utc, hours, minutes) = text.wholeMatch(of: pattern)?.output else { return text }
        let zone: String = utc != nil ? "Z" : hours.map { "\($0):\(minutes ?? "00")" } ?? ""
        return "\(start)\((seconds ?? ":00").replacing(",", with: "."))\(zone)"
    }

    /// Turns `1 hour, 30 minutes` into `1h30m`.
    static func duration(_ text: Substring) -> String {
        let short: Substring = text.replacing(#/([0-9.]+) ?weeks?/#) { String(repeating: "\($0.1)d", count: 7) }
            .replacing(#/([a-z]+?)s?(?![a-z]),?/#) { units[$0.1] ?? String($0.0) }
        return short.filter { $0 != " " }
    }
}
