import Members
import Raft

/// Encodes a membership change as an entry payload, version 1. The path is `/` followed by the member's ID. The value
/// consists of `keyword text` lines, so that it is readable in a SQLite shell.
package enum MembershipCodec {
    package static let version: UInt8 = 1

    /// The raw values are stored (`log.operation`); never renumber.
    enum Operation: UInt8 {
        case add = 1
        case remove = 2
        case update = 3
        case publish = 4
        case clusterVersion = 5
        case alarm = 6
        case format = 7
        case operatorAlarm = 8
    }

    package static func encode(_ change: MembershipChange, time: Int64, request: UInt64) -> EntryPayload {
        func payload(_ operation: Operation, _ id: MemberID, _ lines: [String]) -> EntryPayload {
            EntryPayload(
                kind: .membership, version: version, operation: operation.rawValue,
                path: id == .none && operation != .alarm ? [] : Array("/\(id)".utf8),
                value: Array(lines.joined(separator: "\n").utf8), time: time, request: request)
        }
        switch change {
        case .add(let member):
            var lines = member.name.isEmpty ? [] : ["name \(oneLine(member.name))"]
            lines += member.peerURLs.map { "peer \($0)" } + member.clientURLs.map { "client \($0)" }
            if member.isLearner { lines.append("learner") }
            return payload(.add, member.id, lines)
        case .remove(let id): return payload(.remove, id, [])
        case .update(let id, let peerURLs): return payload(.update, id, peerURLs.map { "peer \($0)" })
        case .publish(let id, let name, let clientURLs):
            return payload(.publish, id, ["name \(oneLine(name))"] + clientURLs.map { "client \($0)" })
        case .clusterVersion(let version): return payload(.clusterVersion, .none, ["version \(version)"])
        case .format(let format): return payload(.format, .none, ["version \(format)"])
        case .alarm(let id, let alarm, let isRaised):
            return payload(.alarm, id, ["\(isRaised ? "raise" : "clear") \(alarm.rawValue)"])
        case .operatorAlarm(let id, let isRaised):
            return payload(.operatorAlarm, id, ["\(isRaised ? "raise" : "clear") \(Member.Alarm.noSpace.rawValue)"])
        }
    }

    /// The `options` of a change that the leader has rejected. It goes through the log only to produce a response, and
    /// changes nothing.
    private static let void: [UInt8] = [1]

    /// Returns the change marked as void. Raft puts a configuration change into effect when it is appended, so a change
    /// that would be rejected during apply must not look like one.
    package static func voided(_ payload: EntryPayload) -> EntryPayload {
        var payload = payload
        payload.options = void
        return payload
    }

    package static func isVoid(_ payload: EntryPayload) -> Bool { !payload.options.isEmpty }

    /// Replaces line breaks with spaces. A name may contain any character, and a line break would end its line.
    private static func oneLine(_ name: String) -> String {
        String(String.UnicodeScalarView(name.unicodeScalars.map { $0 == "\n" ? " " : $0 }))
    }

    /// Returns nil if the payload is not one that this version writes.
    package static func decode(_ payload: EntryPayload) -> MembershipChange? {
        guard payload.kind == EntryKind.membership.rawValue, payload.version == version,
            let operation = Operation(rawValue: payload.operation)
        else { return nil }
        var name = ""
        var versionText = ""
        var peerURLs: [String] = []
        var clientURLs: [String] = []
        var isLearner = false
        var alarm: (Member.Alarm, isRaised: Bool)?
        for line in payload.value.split(separator: UInt8(ascii: "\n")) {
            let parts = line.split(separator: UInt8(ascii: " "), maxSplits: 1)
            let text = parts.count > 1 ? String(decoding: parts[1], as: UTF8.self) : ""
            switch String(decoding: parts.first ?? [], as: UTF8.self) {
            case "name": name = text
            case "peer": peerURLs.append(text)
            case "client": clientURLs.append(text)
            case "learner": isLearner = true
            case "version": versionText = text
            case "raise": alarm = Member.Alarm(rawValue: text).map { ($0, true) }
            case "clear": alarm = Member.Alarm(rawValue: text).map { ($0, false) }
            default: return nil
            }
        }
        if operation == .clusterVersion { return .clusterVersion(versionText) }
        if operation == .format { return Int(versionText).map { .format($0) } }
        guard payload.path.first == UInt8(ascii: "/"),
            let id = MemberID(hex: String(decoding: payload.path.dropFirst(), as: UTF8.self)),
            id != .none || operation == .alarm
        else { return nil }
        switch operation {
        case .add:
            return .add(Member(id: id, name: name, peerURLs: peerURLs, clientURLs: clientURLs, isLearner: isLearner))
        case .remove: return .remove(id)
        case .update: return .update(id, peerURLs: peerURLs)
        case .publish: return .publish(id, name: name, clientURLs: clientURLs)
        case .alarm: return alarm.map { .alarm(id, $0.0, isRaised: $0.isRaised) }
        case .operatorAlarm: return alarm.flatMap { $0.0 == .noSpace ? .operatorAlarm(id, isRaised: $0.isRaised) : nil }
        case .clusterVersion, .format: return nil
        }
    }
}

extension EntryPayload {
    /// The Raft configuration change that takes effect when the entry is appended. Nil for almost all entries.
    package var configurationChange: ConfigurationChange? {
        guard kind == EntryKind.membership.rawValue, !MembershipCodec.isVoid(self) else { return nil }
        return MembershipCodec.decode(self).flatMap(MembershipRules.configurationChange)
    }
}
