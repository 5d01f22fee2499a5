import Members
import Raft

/// The cluster's format and the programs of its members, as one member knows them.
package struct UpgradeStatus: Sendable {
    package let format: Int
    /// Includes learners and members that have not started. A member that is not connected has no program.
    package let members: [(record: MemberRecord, program: MemberProgram?)]
    /// Format 1 does not tell who has raised a NOSPACE alarm, which format 2 must know.
    private let hasSpaceAlarm: Bool

    package init(format: Int, members: [(record: MemberRecord, program: MemberProgram?)], hasSpaceAlarm: Bool = false) {
        self.hasSpaceAlarm = hasSpaceAlarm
        self.format = format
        self.members = members
    }

    /// The newest format that any member supports.
    package var target: Int { members.compactMap { $0.program?.latestFormat }.reduce(format, max) }

    /// Whether the cluster changes to format 2 without an operator. Each member can then still go back one release.
    package var finalizesItself: Bool {
        members.allSatisfy { $0.program?.isRelease(atLeast: (1, 5)) == true }
            && obstacles(to: FormatVersion.second).isEmpty
    }

    /// The reasons why the cluster must not change to that format now.
    package func obstacles(to target: Int) -> [String] {
        guard target > format else { return [] }
        let alarm: [String] = hasSpaceAlarm ? ["the NOSPACE alarm is raised; free some space, or disarm it"] : []
        return alarm
            + members.compactMap { record, program in
                let member = "member \(MemberID(record.id))" + (record.name.isEmpty ? "" : " (\(record.name))")
                guard let program else { return "\(member) is not connected; start it or remove it" }
                return program.latestFormat < target ? "\(member) does not support format \(target); upgrade it" : nil
            }
    }
}
