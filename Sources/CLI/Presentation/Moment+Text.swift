import GoCompat
import History

/// A WHEN argument that cannot be parsed.
package struct MomentSyntaxError: Error, Equatable, CustomStringConvertible {
    package let description: String

    init(_ text: String) { description = "\(GoFormat.quoted(text)) is not a point in time; use \(Moment.syntax)" }

    /// - Parameter offset: The seconds by which the local time is ahead of UTC.
    init(withoutZone time: Int64, offset: Int) {
        func twoDigits(_ number: UInt) -> String { number < 10 ? "0\(number)" : "\(number)" }
        let minutes = offset.magnitude / 60
        let zone = "\(offset < 0 ? "-" : "+")\(twoDigits(minutes / 60)):\(twoDigits(minutes % 60))"
        let utc = RFC3339(nanoseconds: time).text()
        description =
            "that time has no zone; use \(utc) for UTC, or \(utc.dropLast())\(zone) for this machine's local time"
    }
}

extension Moment {
    /// The accepted forms, for help texts.
    package static let syntax =
        "a log index (1234), a revision (@567), a time (2026-11-21T11:22:33Z, '2026-11-21 12:22 +0100'), an age ('10m ago', '2 days ago') or 'now'"

    /// Parses a WHEN argument. The word `ago` is optional.
    ///
    /// - Parameters:
    ///   - now: Nanoseconds since 1970 UTC.
    ///   - localOffset: Tests substitute a time zone.
    package init(
        parsing text: String, now: Int64, localOffset: (Int64) -> Int = CivilTime.localOffset
    ) throws(MomentSyntaxError) {
        let trimmed = Blanks.trimmed(text)
        if let moment = Moment.parse(trimmed, now: now) {
            self = moment
            return
        }
        guard let time = RFC3339.nanoseconds(parsingWithoutZone: TypedTime.timestamp(trimmed)) else {
            throw MomentSyntaxError(text)
        }
        // Without a zone, the text log has the local time, and SQLite has UTC. A wrong guess would revert hours too
        // much.
        let offset = localOffset(time)
        guard offset == 0 else { throw MomentSyntaxError(withoutZone: time, offset: offset) }
        self = .time(time)
    }

    /// The form that `init(parsing:now:)` converts back to this moment.
    package var argument: String {
        switch self {
        case .index(let index): "\(index)"
        case .revision(let revision): "@\(revision)"
        case .time(let time): time == .max ? "now" : RFC3339(nanoseconds: time).text()
        }
    }

    /// For the preview of a flag that resolved to `position`: a line if it is a plain number, and `@` would change its
    /// meaning.
    package func indexNote(at position: HistoryPosition, in space: KeySpace, flag: String = "--to") -> String? {
        let revision = position.revision(of: space)
        guard case .index(let index) = self, index != revision else { return nil }
        let counter = space == .v3 ? "revision" : "v2 index"
        return
            "\(flag) \(index) is a log index, and means \(counter) \(revision). For \(counter) \(index), give \(flag) @\(index)."
    }

    private static func parse(_ text: String, now: Int64) -> Moment? {
        if text == "now" { return .latest }
        let isRevision = text.hasPrefix("@")
        let number = text.dropFirst(isRevision ? 1 : 0)
        guard let first = number.first, ("0"..."9").contains(first) else { return nil }
        if isRevision { return Int64(number).map(Moment.revision) }
        if let index = UInt64(text) { return .index(index) }
        if let time = RFC3339.nanoseconds(parsing: TypedTime.timestamp(text)) { return .time(time) }
        if text.hasSuffix(" UTC") {
            return RFC3339.nanoseconds(parsingWithoutZone: String(text.dropLast(4))).map(Moment.time)
        }
        let duration: String = TypedTime.duration(text.hasSuffix("ago") ? text.dropLast(3) : text[...])
        return GoLiteral.duration(duration, allowsDays: true).map { .time(Int64(clamping: Int128(now) - Int128($0))) }
    }
}
