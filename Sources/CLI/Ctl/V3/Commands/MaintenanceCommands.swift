import EtcdProto
import GoCompat
import SwiftProtobuf

/// The `alarm`, `defrag` and `move-leader` commands.
extension V3 {
    enum MaintenanceCommands {
        private static let alarmNames = ["NONE", "NOSPACE", "CORRUPT"]

        static func name(of alarm: Etcdserverpb_AlarmType) -> String {
            alarmNames.indices.contains(alarm.rawValue) ? alarmNames[alarm.rawValue] : "\(alarm.rawValue)"
        }

        @Sendable static func alarms(_ invocation: Invocation) async throws {
            try invocation.requireArguments(0, "alarm list command accepts no arguments")
            try printAlarms(try await invocation.connect().call(.alarm), invocation)
        }

        /// Disarms the alarms one at a time, because the API cannot disarm all at once.
        @Sendable static func disarm(_ invocation: Invocation) async throws {
            try invocation.requireArguments(0, "alarm disarm command accepts no arguments")
            let client = try await invocation.connect()
            // As in etcd's client, the merged response has no header.
            var disarmed = Etcdserverpb_AlarmResponse()
            for alarm in try await client.call(.alarm).alarms {
                let request = Etcdserverpb_AlarmRequest.with {
                    $0.action = .deactivate
                    $0.memberID = alarm.memberID
                    $0.alarm = alarm.alarm
                }
                disarmed.alarms += try await client.call(.alarm, request).alarms
            }
            try printAlarms(disarmed, invocation)
        }

        private static func printAlarms(_ response: Etcdserverpb_AlarmResponse, _ invocation: Invocation) throws {
            let alarms = response.alarms.map { ($0.memberID, name(of: $0.alarm)) }
            try invocation.printer.print(
                response,
                simple: { lines in
                    for (member, name) in alarms {
                        lines.add(member == 0 ? "alarm:\(name) " : "memberID:\(member) alarm:\(name) ")
                    }
                },
                fields: { lines in
                    invocation.printer.addFields(response.header, to: &lines)
                    for (member, name) in alarms {
                        lines.add("\"MemberID\" : \(invocation.printer.text(ofID: member))")
                        lines.add("\"AlarmType\" : \(name)")
                        lines.add("")
                    }
                })
        }

        @Sendable static func defragment(_ invocation: Invocation) async throws {
            guard invocation.flags.string("data-dir").isEmpty else {
                return try await OfflineCommands.defragment(invocation)
            }
            let client = try await invocation.selectedEndpoints()
            var hasFailed = false
            for endpoint in client.endpoints {
                do {
                    let start = ContinuousClock.now
                    _ = try await client.at(endpoint).call(.defragment)
                    let took =
                        invocation.options.release.hasNewColumns
                        ? ". took \(GoFormat.duration(start.duration(to: .now)))" : ""
                    invocation.console.line("Finished defragmenting etcd member[\(endpoint.text)]\(took)")
                } catch let failure as CallError {
                    hasFailed = true
                    invocation.console.errorLine("Failed to defragment etcd member[\(endpoint.text)] (\(failure))")
                }
            }
            if hasFailed { throw CommandError(text: "", status: 1) }
        }

        @Sendable static func moveLeader(_ invocation: Invocation) async throws {
            let text: String = try invocation.singleArgument("move-leader command needs 1 argument")
            let target = try UInt64(parsing: text, radix: 16) { CommandError(usage: $0) }
            let client = try await invocation.connect()
            for endpoint in client.endpoints {
                let member = client.at(endpoint)
                let status = try await member.call(.status)
                let leader = status.leader
                guard leader == status.header.memberID else { continue }
                let response = try await member.call(.moveLeader, .with { $0.targetID = target })
                return try invocation.printer.print(
                    response,
                    simple: { $0.add("Leadership transferred from \(GoFormat.hex(leader)) to \(GoFormat.hex(target))") }
                )
            }
            throw CommandError(
                usage: "no leader endpoint given at [\(client.endpoints.map(\.text).joined(separator: " "))]")
        }
    }
}
