import Glibc

/// A point in time, formatted and parsed as in RFC 3339: `2026-11-21T11:22:33.123456789Z`.
package struct RFC3339: Sendable {
    /// The digits after the seconds.
    package enum Fraction: Sendable {
        case microseconds
        case nanoseconds
        /// Go's `RFC3339Nano`: no trailing zeros, and no point for a whole second.
        case shortest
    }

    private let seconds: Int64
    /// 0 ..< 1,000,000,000.
    private let nanoseconds: Int

    /// The time is the sum of both values since the Unix epoch.
    package init(seconds: Int64 = 0, nanoseconds: Int64 = 0) {
        let (carry, rest) = nanoseconds.quotientAndRemainder(dividingBy: 1_000_000_000)
        self.seconds = seconds &+ carry &- (rest < 0 ? 1 : 0)
        self.nanoseconds = Int(rest < 0 ? rest + 1_000_000_000 : rest)
    }

    /// Returns the time in UTC.
    package func text(_ fraction: Fraction = .shortest) -> String {
        var text = ""
        write(fraction) { text = String(decoding: $0, as: UTF8.self) }
        return text
    }

    /// Passes the time in UTC to `body`, without allocating. The bytes are valid only during the call.
    package func write(_ fraction: Fraction = .shortest, to body: (UnsafeBufferPointer<UInt8>) -> Void) {
        let time = CivilTime(unixSeconds: seconds)
        var (part, partDigits) = fraction == .microseconds ? (nanoseconds / 1000, 6) : (nanoseconds, 9)
        while fraction == .shortest, partDigits > 0, part % 10 == 0 {
            part = part / 10
            partDigits = partDigits - 1
        }
        // A year has at most 10 digits and a sign, and the rest 26 bytes. The text is written from its end.
        withUnsafeTemporaryAllocation(of: UInt8.self, capacity: 40) { buffer in
            var start = buffer.count
            func prepend(_ byte: UInt8) {
                start -= 1
                buffer[start] = byte
            }
            func prepend(_ separator: Unicode.Scalar?, _ number: Int, digits: Int) {
                var rest = number.magnitude
                var missing = digits
                while rest > 0 || missing > 0 {
                    prepend(UInt8(ascii: "0") + UInt8(rest % 10))
                    rest = rest / 10
                    missing = missing - 1
                }
                if let separator { prepend(UInt8(ascii: separator)) }
            }
            prepend(UInt8(ascii: "Z"))
            if partDigits > 0 { prepend(".", part, digits: partDigits) }
            prepend(":", time.second, digits: 2)
            prepend(":", time.minute, digits: 2)
            prepend("T", time.hour, digits: 2)
            prepend("-", time.day, digits: 2)
            prepend("-", time.month, digits: 2)
            prepend(time.year < 0 ? "-" : nil, time.year, digits: 4)
            body(UnsafeBufferPointer(rebasing: buffer[start...]))
        }
    }

    /// Parses a timestamp with an offset or `Z`, or a date, which means midnight UTC.
    ///
    /// - Returns: Nanoseconds since the Unix epoch; nil if the text is invalid or the result overflows, as for Go's
    ///   zero time.
    package static func nanoseconds(parsing text: String) -> Int64? {
        var rest = Array(text.utf8)[...]
        guard let year = number(4, &rest), rest.removePrefix("-"), let month = number(2, &rest), rest.removePrefix("-"),
            let day = number(2, &rest), (1...12).contains(month), (1...31).contains(day)
        else { return nil }
        var fields = tm()
        fields.tm_year = year - 1900
        fields.tm_mon = month - 1
        fields.tm_mday = day
        var seconds = Int128(timegm(&fields))
        // `timegm` has moved a day that the month lacks into the next month.
        guard fields.tm_mday == day else { return nil }
        var nanoseconds: Int32 = 0
        if let separator = rest.popFirst() {
            guard "Tt ".utf8.contains(separator), let hour = number(2, &rest), rest.removePrefix(":"),
                let minute = number(2, &rest), rest.removePrefix(":"), let second = number(2, &rest), hour < 24,
                minute < 60,
                second <= 60
            else { return nil }
            if rest.removePrefix(".") {
                let digits = rest.removePrefix(while: \.isDigit)
                var padded = digits + repeatElement(UInt8(ascii: "0"), count: 9)
                guard (1...9).contains(digits.count), let fraction = number(9, &padded) else { return nil }
                nanoseconds = fraction
            }
            guard let offset = offset(&rest), rest.isEmpty else { return nil }
            let secondOfDay: Int32 = hour * 3600 + minute * 60 + second
            seconds += Int128(secondOfDay - offset)
        }
        return Int64(exactly: seconds * 1_000_000_000 + Int128(nanoseconds))
    }

    /// Parses a time without a zone as UTC. It may have dashes for colons, as in a file name:
    /// `2026-11-21T11-22-33.123`.
    package static func nanoseconds(parsingWithoutZone text: String) -> Int64? {
        let date = text.prefix("2006-01-02T15".count)
        var clock = Array(text.dropFirst(date.count))
        // A single dash starts a zone, as in `11:22-05`.
        guard clock.count(where: { $0 == "-" }) != 1 else { return nil }
        for position in clock.indices where clock[position] == "-" { clock[position] = ":" }
        return nanoseconds(parsing: String(date) + String(clock) + "Z")
    }

    /// Reads exactly `count` digits.
    private static func number(_ count: Int, _ rest: inout ArraySlice<UInt8>) -> Int32? {
        let digits = rest.prefix(count)
        guard digits.count == count, digits.allSatisfy(\.isDigit) else { return nil }
        rest.removeFirst(count)
        return Int32(String(decoding: digits, as: UTF8.self))
    }

    /// Reads `Z` or `±hh:mm` and returns the UTC offset in seconds.
    private static func offset(_ rest: inout ArraySlice<UInt8>) -> Int32? {
        if rest.removePrefix("Z") || rest.removePrefix("z") { return 0 }
        let isNegative = rest.removePrefix("-")
        guard isNegative || rest.removePrefix("+"), let hours = number(2, &rest), rest.removePrefix(":"),
            let minutes = number(2, &rest), hours < 24, minutes < 60
        else { return nil }
        let seconds = hours * 3600 + minutes * 60
        return isNegative ? -seconds : seconds
    }
}
