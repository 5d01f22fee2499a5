import Ctl
import GoCompat
import History
import InspectProto
import Presentation

/// The command line of `revert`, resolved against the history and the cluster.
struct RevertSetup {
    let connection: InspectClient
    let source: RevertSource
    let to: HistoryPosition
    let until: HistoryPosition
    let options: RevertPlanner.Options
    /// The plan of the earlier run that this one continues.
    let plan: RevertPlan?

    init(_ invocation: V3.Invocation) async throws {
        let flags = invocation.flags
        guard flags.arguments.count == 1, !(flags.bool("exact") && flags.bool("prefix")) else {
            throw CommandError(v3: "revert takes one prefix, or one key with --exact", status: CommandError.badUsage)
        }
        let keys = KeyArgument(flags.arguments[0], isPrefix: !flags.bool("exact")).keys(in: invocation.keySpace)
        let (to, until) = (try invocation.moment("to"), try invocation.moment("until"))
        let forceUntil = try invocation.moment("force-until")
        let files = try invocation.fileHistory(scope: .changes(from: to ?? .latest, to: nil))
        let backup = files?.isBackup == true ? files : nil
        guard let to = try backup.map({ Moment.index(try $0.position(at: to ?? .latest).index) }) ?? to else {
            throw CommandError(v3: "revert needs --to, such as --to '10m ago'", status: CommandError.badUsage)
        }
        let connection = try await InspectClient(invocation, usesToken: keys.space == .v3)
        let (history, present): (any HistorySource, PresentStates?)
        if let files {
            try await files.requireSameCluster(as: TargetCluster(connection), flags: flags)
            present = try await PresentStates(TargetCluster(connection))
            history = if files.isBackup { try await BackupHistory(files, TargetCluster(connection)) } else { files }
        } else {
            present = nil
            history = try await HistoryClient(connection, space: keys.space, console: invocation.console)
        }
        let plan = flags.given.contains("plan") ? try RevertPlan(path: flags.string("plan")) : nil
        let (start, end): (HistoryPosition, HistoryPosition)
        if let plan {
            (start, end) = (plan.header.to, plan.header.until)
        } else {
            for (flag, moment) in [("to", to), ("until", until), ("force-until", forceUntil)]
            where moment.map(history.isInFuture) == true {
                throw CommandError(v3: "--\(flag) is in the future; check its date and time zone")
            }
            start = try await history.position(at: to)
            end = if let until { try await history.position(at: until) } else { history.now }
            guard start.index <= end.index else {
                throw CommandError(v3: "--until is \(end.text), before --to at \(start.text); name a later --until")
            }
            // The cluster itself shows what changed after --until, so files may have a gap there.
            try await history.require(after: start.index, upTo: files == nil ? history.now.index : end.index)
        }
        let source = RevertSource(history: history, keys: keys, to: start.index, until: end.index, present: present)
        if let plan, plan.header.subject != RevertPlan.Subject(source) || to != .index(start.index) || until != .index(end.index)
        {
            throw CommandError(
                v3: "\(plan.path) is for another cluster, prefix, --source, --to or --until; run the command as it was printed")
        }
        options = try await Self.options(flags, forceUntil: forceUntil, source)
        (self.connection, self.source, self.to, self.until, self.plan) = (connection, source, start, end, plan)
    }

    private static func options(_ flags: ParsedFlags, forceUntil: Moment?, _ source: RevertSource) async throws
        -> RevertPlanner.Options
    {
        var options = RevertPlanner.Options(
            lastOverwritableIndex: flags.bool("force") ? source.history.now.index : source.until,
            isDeletedOnly: flags.bool("deleted-only"), restoresExpired: flags.bool("restore-expired"),
            changesLocks: flags.bool("force") || forceUntil != nil)
        switch (forceUntil, source.present) {
        case (nil, let present): options.lastOverwritableRevision = flags.bool("force") ? present?.revision ?? 0 : 0
        case (.revision(let revision)?, let present?): options.lastOverwritableRevision = min(revision, present.revision)
        case (_?, _?):
            throw CommandError(
                v3: "with --source, give --force-until as a revision of the cluster, such as @567", status: CommandError.badUsage)
        // The history may have lost the index since the plan was saved.
        case (.index(let index)?, nil) where index <= source.history.now.index: options.lastOverwritableIndex = index
        case (let moment?, nil): options.lastOverwritableIndex = try await source.history.position(at: moment).index
        }
        return options
    }
}
