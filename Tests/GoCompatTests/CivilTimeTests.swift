import GoCompat
import Testing

@Suite("Formatting of dates")
struct CivilTimeTests {
    @Test(
        "Dates are formatted as the Date header requires",
        arguments: [
            (0, "Thu, 01 Jan 1970 00:00:00 GMT"), (951_782_400, "Tue, 29 Feb 2000 00:00:00 GMT"),
            (1_136_214_245, "Mon, 02 Jan 2006 15:04:05 GMT"), (4_107_542_399, "Sun, 28 Feb 2100 23:59:59 GMT"),
            (4_107_542_400, "Mon, 01 Mar 2100 00:00:00 GMT"), (9_223_372_036, "Fri, 11 Apr 2262 23:47:16 GMT"),
            (-1, "Wed, 31 Dec 1969 23:59:59 GMT"), (-86_400, "Wed, 31 Dec 1969 00:00:00 GMT"),
        ])
    func httpDateMatchesRFC9110Format(seconds: Int64, text: String) {
        #expect(CivilTime(unixSeconds: seconds).httpDate == text)
    }

    @Test("Every day of eight centuries follows the previous one")
    func consecutiveDaysAreContiguousForEightCenturies() {
        var last = CivilTime(unixSeconds: -12_622_780_800)
        for day in 1..<300_000 {
            let time = CivilTime(unixSeconds: -12_622_780_800 + Int64(day) * 86_400)
            let isNext =
                time.day == last.day + 1 && time.month == last.month && time.year == last.year
                || time.day == 1 && last.day >= 28
                    && (time.month == last.month + 1 && time.year == last.year
                        || time.month == 1 && last.month == 12 && time.year == last.year + 1)
            guard isNext, time.weekday == (last.weekday + 1) % 7 else {
                Issue.record("\(last) is followed by \(time)")
                return
            }
            last = time
        }
    }

    @Test(
        "Go timestamps are parsed with their time zone",
        arguments: [
            ("0001-01-01T00:00:00Z", nil), ("2030-02-23T19:24:11.888644848Z", 1_898_105_051_888_644_848),
            ("2030-02-23T21:24:11.5+02:00", 1_898_105_051_500_000_000),
            ("2030-02-23T19:24:11Z", 1_898_105_051_000_000_000), ("9999999-", nil), ("", nil),
            ("2028-02-29", 1_835_395_200_000_000_000), ("2027-02-29", nil), ("2026-04-31T00:00:00Z", nil),
            ("2026-04-30T00:00:00+02:60", nil),
        ] as [(String, Int64?)])
    func goTimestampsParseWithTimeZone(text: String, expected: Int64?) throws {
        #expect(RFC3339.nanoseconds(parsing: text) == expected)
    }

    @Test("The fraction of an RFC 3339 time has the requested length")
    func fractionHasRequestedLength() {
        let time = RFC3339(seconds: 1_136_214_245, nanoseconds: 120_000_000)
        #expect(time.text() == "2006-01-02T15:04:05.12Z")
        #expect(time.text(.microseconds) == "2006-01-02T15:04:05.120000Z")
        #expect(RFC3339().text() == "1970-01-01T00:00:00Z")
        #expect(RFC3339(nanoseconds: -1).text(.nanoseconds) == "1969-12-31T23:59:59.999999999Z")
        for seconds in [Int64.min, .max] { #expect(RFC3339(seconds: seconds).text(.nanoseconds).hasSuffix("Z")) }
    }
}
