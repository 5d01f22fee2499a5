import GoCompat
import History

/// A WHEN argument that cannot be parsed.
package struct MomentSyntaxError: Error, Equatable, CustomStringConvertible {
    let text: String

    package var description: String { "\(GoFormat.quoted(text)) is not a moment; use \(Moment.syntax)" }
}

extension Moment {
    /// The accepted forms, for help texts.
    package static let syntax =
        "a log index (1234), a revision (@567), an RFC 3339 time (2026-11-21T11:22:33Z), an age ('10m ago', '2d ago') or 'now'"

    /// Parses a WHEN argument. The word `ago` is optional.
    ///
    /// - Parameter now: Nanoseconds since 1970 UTC.
    package init(parsing text: String, now: Int64) throws(MomentSyntaxError) {
        guard let moment = Moment.parse(Blanks.trimmed(text), now: now) else { throw MomentSyntaxError(text: text) }
        self = moment
    }

    /// The form that `init(parsing:now:)` converts back to this moment.
    package var argument: String {
        switch self {
        case .index(let index): "\(index)"
        case .revision(let revision): "@\(revision)"
        case .time(let time): time == .max ? "now" : RFC3339(nanoseconds: time).text()
        }
    }

    private static func parse(_ text: String, now: Int64) -> Moment? {
        if text == "now" { return .latest }
        let isRevision = text.hasPrefix("@")
        let number = text.dropFirst(isRevision ? 1 : 0)
        guard let first = number.first, ("0"..."9").contains(first) else { return nil }
        if isRevision { return Int64(number).map(Moment.revision) }
        if let index = UInt64(text) { return .index(index) }
        if let time = RFC3339.nanoseconds(parsing: text) { return .time(time) }
        let duration = (text.hasSuffix("ago") ? text.dropLast(3) : text[...]).filter { $0 != " " }
        return GoLiteral.duration(duration, allowsDays: true).map { .time(Int64(clamping: Int128(now) - Int128($0))) }
    }
}
