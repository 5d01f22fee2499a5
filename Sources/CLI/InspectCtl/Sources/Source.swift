import Archiving
import Ctl
import GoCompat
import History
import Presentation
import ProcessSupport
import Recovery
import StorageFiles

/// Where a command reads keys and their past: files, or the cluster at `--endpoints`.
///
/// The methods throw `HistoryError`, `StorageError`, `CommandError` or `V3.CallError`. A nil moment stands for either end.
package protocol Source: AnyObject {
    var traits: SourceTraits { get }
    /// The API that a flag names.
    var namedSpace: KeySpace? { get }
    /// Whether a query of this scope would find any of these keys; nil if that is unknown.
    func matches(_ keys: KeySelection, in scope: StoreView.Scope) async throws -> Bool?
    func listing(of keys: KeySelection, at moment: Moment?) async throws -> any KeyListing
    /// Opens the changes between two moments. Earlier and later ones may be missing from the result.
    ///
    /// - Parameter cluster: Gives a source with only one state a history, which ends with the present state of this cluster.
    func history(in space: KeySpace, from start: Moment?, to end: Moment?, leadingTo cluster: ClusterSource?)
        async throws
        -> any HistorySource
    /// Adds the keys to `usage`.
    func usage(of keys: KeySelection, at moment: Moment?, _ usage: PrefixUsage) async throws -> UsageReport
    /// Prints a note for the operator.
    func note(_ text: String)
}

/// What a source can answer.
package struct SourceTraits {
    /// Nil for the cluster itself.
    package var path: String?
    package var hasHistory: Bool = true
    /// Whether it can get later changes while a command runs.
    package var grows: Bool = true
    /// Whether a member or a recorder was writing its files. One in another container is not seen.
    package var isRunning: Bool = false
    /// Whether it is a stopped member, without which other voters may have gone on. Known once the source has been read.
    package var mayLag: Bool = false
    /// Whether each range of time needs its own files, which are costly to open.
    package var opensInParts: Bool = false
    /// Known once the source has been read.
    package var excluded: ExcludedPrefixes = ExcludedPrefixes()

    /// Files may lag behind the cluster or come from another one, so they show no present state and give no guard.
    package var isLive: Bool { path == nil }
}

/// A source, and the part of it that a query reads.
typealias SourcePart = (source: any Source, scope: StoreView.Scope)

extension KeyArgument {
    /// Chooses the API: the one that a flag names, and otherwise v3, unless only v2 keys match in the files. Points out
    /// matches that the choice leaves out.
    ///
    /// - Parameter isStrict: Makes those an error, for a result that a script takes for complete.
    func keys(in parts: [SourcePart], isStrict: Bool = false) async throws -> KeySelection {
        let chosen: KeySelection = try await choose(in: parts, isQuiet: isStrict)
        guard isStrict, parts[0].source.namedSpace == nil else { return chosen }
        let other: KeySpace = chosen.space == .v2 ? .v3 : .v2
        for (source, scope) in parts {
            // Most clusters cannot tell, because they have no v2 API. Files that cannot tell have lost those keys.
            let isLeftOut: Bool =
                try await source.matches(keys(in: other), in: scope) ?? (other == .v3 && !source.traits.isLive)
            if isLeftOut { throw Self.apiError(leavingOut: other) }
        }
        return chosen
    }

    private static func apiError(leavingOut space: KeySpace) -> StorageError {
        .rejected("this would pass over the \(space.name) keys, which may match; name the API with --v2 or --v3")
    }

    private func choose(in parts: [SourcePart], isQuiet: Bool) async throws -> KeySelection {
        let source: any Source = parts[0].source
        func matches(_ space: KeySpace) async throws -> Bool? {
            var answers: [Bool?] = []
            // Each API has its own users, so a cluster does not decide.
            for part in parts where !part.source.traits.isLive {
                answers.append(try await part.source.matches(keys(in: space), in: part.scope))
            }
            return answers.contains(true) ? true : answers.contains(nil) ? nil : false
        }
        if let space = source.namedSpace {
            let other: KeySpace = space == .v2 ? .v3 : .v2
            if try await matches(other) == true, try await matches(space) == false {
                source.note("only the \(other.name) store has matching keys: use --\(other.name)")
            }
            return keys(in: space)
        }
        let matchesV2: Bool? = try await matches(.v2)
        if matchesV2 == false { return keys(in: .v3) }
        // A store that cannot be read is preferred to one without a match, so that the query reports why.
        let matchesV3: Bool? = try await matches(.v3)
        if matchesV3 == false { return keys(in: .v2) }
        if matchesV3 == nil, matchesV2 == true {
            source.note("these are the v2 keys; the v3 keys cannot be read: add --v3 for the reason")
            return keys(in: .v2)
        }
        if matchesV2 == true, !isQuiet {
            source.note("these are the v3 keys; there are also matching v2 keys: add --v2")
        }
        return keys(in: .v3)
    }
}

extension V3.Invocation {
    package static let sourceFlags: [Flag] = [
        Flag(
            "source", kind: .string(),
            usage: "read the past from this data directory, backup, snapshot of etcd or archive"),
        Flag("archive-remote", kind: .string(), usage: "like --source, for a remote of rclone such as s3:backups/prod"),
        Flag("timeline", kind: .string(), usage: "the timeline to read, if the archive in --source has several"),
        InspectCommands.progressFlag,
    ]

    /// The files of `--source` or `--archive-remote`, or else the cluster.
    package func source(orElse cluster: ClusterSource) throws(CommandError) -> any Source {
        let given: [String] = ["source", "archive-remote"].filter(flags.given.contains)
        guard let flag = given.first else {
            guard flags.given.contains("timeline") else { return cluster }
            throw CommandError(usage: "--timeline selects within an archive; name one with --source")
        }
        guard given.count == 1 else { throw CommandError(usage: "give either --source or --archive-remote") }
        let path: String = flags.string(flag)
        if flag != "source", let problem = Rclone.problem(withRemote: path) { throw CommandError(usage: problem) }
        return FileSource(
            path, isRemote: flag != "source", timeline: text("timeline"), space: namedSpace,
            progress: ProgressPrinter.report,
            errorLine: console.errorLine)
    }
}
