import GoCompat
import Testing

@Suite("Go literals")
struct GoLiteralTests {
    @Test(
        "Integers follow strconv.ParseInt with base 0",
        arguments: [
            ("0x10", .value(16)), ("010", .value(8)), ("1_0", .value(10)), ("-7", .value(-7)), ("+7", .value(7)),
            ("0b101", .value(5)), ("0x_f", .value(15)), ("1__0", .malformed), ("_1", .malformed), ("", .malformed),
            ("0x", .malformed), ("1.5", .malformed), ("٣", .malformed), ("9223372036854775808", .outOfRange),
        ] as [(String, GoLiteral.Integer<Int64>)])
    func integersFollowGoParseInt(text: String, expected: GoLiteral.Integer<Int64>) {
        #expect(GoLiteral.integer(text, as: Int64.self) == expected)
    }

    @Test(
        "Durations need a unit",
        arguments: [
            ("5s", 5_000_000_000), ("1m1.5s", 61_500_000_000), (".5s", 500_000_000), ("-2ms", -2_000_000), ("0", 0),
            ("5", nil), ("", nil), ("s", nil), ("5sx", nil), ("1.5", nil), ("99999999999h", nil), (".s", nil),
        ] as [(String, Int64?)])
    func durationsRequireUnit(text: String, nanoseconds: Int64?) {
        #expect(GoLiteral.duration(text) == nanoseconds)
    }

    @Test("Durations are parsed as in Go")
    func durationsParseAsInGo() {
        let cases: [(String, Int64?)] = [
            ("0", 0), ("1.5s", 1_500_000_000), (".5s", 500_000_000), ("1.s", 1_000_000_000),
            ("1h2m", 3_720_000_000_000),
            ("-1ms", -1_000_000), ("5", nil),
            ("", nil), ("s", nil), ("10µs", 10_000), ("50ns", 50),
        ]
        for (text, nanoseconds) in cases { #expect(GoLiteral.duration(text) == nanoseconds, "\(text)") }
    }

    @Test("Durations are exact up to the limits of 64 bits")
    func durationsAreExactUpToLimits() {
        #expect(GoLiteral.duration("9223372036854775807ns") == .max)
        #expect(GoLiteral.duration("-2562047h47m16.854775808s") == .min)
        #expect(GoLiteral.duration("9223372036854775808ns") == nil)
        #expect(GoLiteral.duration("0." + String(repeating: "9", count: 100) + "s") == 999_999_999)
        #expect(GoLiteral.duration("1.2.3s") == nil)
        #expect(GoLiteral.duration("1d") == nil)
        #expect(GoLiteral.duration("1d", allowsDays: true) == 86_400_000_000_000)
    }

    @Test("An unsigned integer has no sign, and a fixed base allows no prefix or separator")
    func unsignedHasNoSignAndFixedBaseNoPrefix() {
        for text in ["+1", "-0", "0_x1", "08"] {
            #expect(GoLiteral.integer(text, as: UInt64.self) == .malformed, "\(text)")
        }
        for text in ["0x1", "1_0"] {
            #expect(GoLiteral.integer(text, as: Int64.self, radix: 16) == .malformed, "\(text)")
        }
        #expect(GoLiteral.integer("4294967296", as: UInt32.self) == .outOfRange)
        #expect(GoLiteral.integer("-fF", as: Int64.self, radix: 16) == .value(-255))
    }
}
