import Glibc

/// A date and time of day in UTC (proleptic Gregorian calendar).
package struct CivilTime: Equatable, Sendable {
    package let year: Int
    package let month: Int
    package let day: Int
    package let hour: Int
    package let minute: Int
    package let second: Int
    /// 0 is Sunday.
    package let weekday: Int

    package init(unixSeconds: Int64) {
        // `gmtime_r` fails only if the year overflows 32 bits, which the limit prevents.
        let limit: Int64 = 1 << 55
        var time = time_t(min(max(unixSeconds, -limit), limit))
        var fields = tm()
        gmtime_r(&time, &fields)
        year = Int(fields.tm_year) + 1900
        month = Int(fields.tm_mon) + 1
        day = Int(fields.tm_mday)
        hour = Int(fields.tm_hour)
        minute = Int(fields.tm_min)
        second = Int(fields.tm_sec)
        weekday = Int(fields.tm_wday)
    }

    /// The seconds by which this machine's time zone is ahead of UTC at a time, which is in nanoseconds since 1970.
    package static func localOffset(at time: Int64) -> Int {
        var seconds = time_t(time / 1_000_000_000)
        var fields = tm()
        localtime_r(&seconds, &fields)
        return fields.tm_gmtoff
    }

    /// The format of the `Date` header (RFC 9110 §5.6.7): `Mon, 02 Jan 2006 15:04:05 GMT`.
    package var httpDate: String {
        let weekdays = ["Sun", "Mon", "Tue", "Wed", "Thu", "Fri", "Sat"]
        let months = ["Jan", "Feb", "Mar", "Apr", "May", "Jun", "Jul", "Aug", "Sep", "Oct", "Nov", "Dec"]
        func twoDigits(_ number: Int) -> String { number < 10 ? "0\(number)" : "\(number)" }
        let date = "\(weekdays[weekday]), \(twoDigits(day)) \(months[month - 1]) \(year)"
        return "\(date) \(twoDigits(hour)):\(twoDigits(minute)):\(twoDigits(second)) GMT"
    }
}
