import History
import Presentation
import Testing

@Suite("Naming a point in time")
struct MomentTests {
    private static let second: Int64 = 1_000_000_000
    private static let now = 1_000_000 * second
    private static let forms: [(String, Moment)] = [
        ("0", .index(0)), ("1234", .index(1234)), ("18446744073709551615", .index(.max)), ("@567", .revision(567)),
        ("now", .latest), ("1970-01-01T01:00:10+01:00", .time(10 * second)), ("1970-01-02", .time(86_400 * second)),
        ("10m ago", .time(999_400 * second)), (" 1h 30m  ago ", .time(994_600 * second)),
        ("2d ago", .time(827_200 * second)),
        ("1970-01-01 00:00:10 UTC", .time(10 * second)), ("90s", .time(999_910 * second)),
        ("10 minutes ago", .time(999_400 * second)), ("1 hour, 1 min ago", .time(996_340 * second)),
        ("0.5 weeks", .time(697_600 * second)), ("1 week 1 day ago", .time(308_800 * second)),
        ("1000ms ago", .time(999_999 * second)),
        ("1970-01-01 01:01 +0100", .time(60 * second)), ("1970-01-01 01:00:10+01", .time(10 * second)),
        ("1970-01-01 00:00-05", .time(18_000 * second)), ("1970-01-01 00:01 UTC", .time(60 * second)),
        ("1970-01-01 01:00:10,5 +0100 CET", .time(21 * second / 2)),
    ]

    @Test(arguments: forms)
    func eachFormIsParsedAndPrintedBack(text: String, moment: Moment) throws {
        #expect(try Moment(parsing: text, now: Self.now) == moment)
        #expect(try Moment(parsing: moment.argument, now: 0) == moment)
    }

    @Test(arguments: [
        "", "@", "@-1", "@+1", "-5", "+5", "ago", "10 ago", "-10m ago", "yesterday", "18446744073709551616",
        "@9223372036854775808", "2026-11-21 11:22+1", "2 months ago", "2026-11-21T11-05:00",
        "999999999999d ago", "9999-01-01T00:00:00Z", "2026-11-21 11:22:33 CET", "\u{1b}[2J",
    ])
    func otherTextIsRejectedWithTheAcceptedForms(text: String) {
        let error = #expect(throws: MomentSyntaxError.self) { try Moment(parsing: text, now: Self.now) }
        #expect(error?.description.hasSuffix(Moment.syntax) == true)
        #expect(error?.description.contains("\u{1b}") == false)
    }

    /// The forms of the text log, of SQLite, and of the name of a rotated log.
    @Test(arguments: ["1970-01-01 00:00:10.000000", "1970-01-01 00:00:10", "1970-01-01T00-00-10.000"])
    func timeWithoutAZoneIsAcceptedOnlyWhereLocalTimeIsUTC(text: String) throws {
        #expect(try Moment(parsing: text, now: 0, localOffset: { _ in 0 }) == .time(10 * Self.second))
        let error = #expect(throws: MomentSyntaxError.self) {
            try Moment(parsing: text, now: 0, localOffset: { _ in -12_600 })
        }
        #expect(error?.description.contains("1970-01-01T00:00:10Z for UTC, or 1970-01-01T00:00:10-03:30 for") == true)
    }

    @Test func timeWithoutSecondsFollowsTheSameRule() throws {
        #expect(try Moment(parsing: "1970-01-01 00:01", now: 0, localOffset: { _ in 0 }) == .time(60 * Self.second))
        #expect(throws: MomentSyntaxError.self) {
            try Moment(parsing: "1970-01-01 00:01", now: 0, localOffset: { _ in 3600 })
        }
    }

    @Test func ageBeforeTheEarliestTimeIsClamped() throws {
        #expect(try Moment(parsing: "100000d ago", now: .min + 1) == .time(.min))
    }
}
