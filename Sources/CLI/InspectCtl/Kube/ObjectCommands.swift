import Ctl
import GoCompat
import History
import Kubernetes
import MVCC
import OperatorText
import Presentation

/// `etclitectl kube get` and `kube history`. See "The past of an object" in docs/kubernetes-undo.md.
package enum ObjectCommands {
    private static let displayFlags = [
        Flag("show-secrets", kind: .bool, usage: "show the data of Secrets"),
        Flag("show-managed-fields", kind: .bool, usage: "show metadata.managedFields"),
    ]
    private static let spellingHint = "check the name and --namespace, and give a custom kind as PLURAL.GROUP"

    package static let get = Command(
        name: "get", usage: "Prints an object as it was at a point in time", argumentsUsage: "[options] <kind> <name>",
        description: """
            Prints YAML, or with -w json JSON, that kubectl can apply. kubectl's -o works too.

            <when> is \(Moment.syntax).
            """,
        examples: ["deployment web -n shop --at '1h ago'", "secret db -n shop --show-secrets -o json"],
        flags: [
            Flag("at", kind: .string(), usage: "print the object at <when>, instead of its last state"),
            Flag("full", kind: .bool, usage: "keep the status, the owners, and the metadata that the server sets"),
        ] + displayFlags, printsYAML: true, action: .v3(printObject))

    package static let history = Command(
        name: "history", usage: "Shows the changes of an object, by field", argumentsUsage: "[options] <kind> <name>",
        description: """
            Prints the changes oldest first. With -w json, one object per line.

            <when> is \(Moment.syntax).
            """,
        examples: ["deployment web -n shop", "node worker-1 --since '1h ago' --show-status"],
        flags: [
            Flag("since", kind: .string(), usage: "show the changes after <when>, instead of all that are retained"),
            Flag("until", kind: .string(), usage: "show the changes up to <when>"),
            Flag("show-status", kind: .bool, usage: "show the changes of the status, which -w json always has"),
        ] + displayFlags, action: .v3(printHistory))

    private static func options(_ flags: ParsedFlags) -> KubernetesObject.Options {
        KubernetesObject.Options(
            showsSecrets: flags.bool("show-secrets"), showsManagedFields: flags.bool("show-managed-fields"))
    }

    // MARK: get

    @Sendable private static func printObject(_ invocation: V3.Invocation) async throws {
        let flags = invocation.flags
        let isJSON = try invocation.printsJSON()
        let (key, state, present) = try await read(invocation, at: invocation.moment("at"))
        let name = KeyFormat.format(key)
        guard let state else {
            throw CommandError(
                v3:
                    "\(name) does not exist at that point in time. `etclitectl kube history` shows when it did, for --at; or \(spellingHint)"
            )
        }
        guard let object = KubernetesObject(state.value, modRevision: state.modified, options: options(flags)) else {
            let problem = StoredValue.isEncrypted(state.value) ? "is encrypted at rest" : "cannot be decoded"
            throw CommandError(
                v3: "\(name) \(problem); `etclitectl kube undelete` and `revert` restore it byte for byte")
        }
        if object.hidesSecrets {
            invocation.console.errorLine("The Secret's data is hidden. To apply it, add --show-secrets.")
        }
        let living = Set(present.flatMap { ObjectMetadata($0.value)?.owners.map(\.uid) } ?? [])
        for owner in object.metadata.owners where !flags.bool("full") && !living.contains(owner.uid) {
            let name = SafeText.printable("\(owner.kind) \(owner.name)")
            invocation.console.errorLine(
                "The reference to its owner \(name) is left out. If that still exists, copy it from --full.")
        }
        let tree = flags.bool("full") ? object.tree : object.manifest(keepingOwners: living)
        invocation.console.line(isJSON ? tree.indented : tree.yaml)
    }

    /// Without a moment, the state is the last one, even of a deleted object. `present` is known only without
    /// `--source`.
    private static func read(_ invocation: V3.Invocation, at moment: Moment?) async throws -> (
        key: [UInt8], state: KeyState?, present: KeyState?
    ) {
        let source = try invocation.source(orElse: ClusterSource(invocation))
        // etcd and a backup have no history, and can still show an object.
        let history = try? await source.history(in: .v3, from: moment, to: moment, leadingTo: nil)
        let key = try await invocation.objectKey(history: history, or: source, at: moment).bytes(
            prefix: invocation.flags.string("etcd-prefix"))
        let selection = KeySelection(.v3, KeyRange(key))
        let listing = try await source.listing(of: selection, at: moment)
        if let position = listing.position { invocation.console.errorLine("As of \(position.text) of the source.") }
        let state = try await listing.nextKeys().first?.state
        if state == nil, moment == nil, let history {
            try await history.refresh()
            return (key, try await deletedState(of: key, in: history, invocation.console), nil)
        }
        guard source.traits.isLive else { return (key, state, nil) }
        return (
            key, state, moment == nil ? state : try await source.listing(of: selection, at: nil).nextKeys().first?.state
        )
    }

    /// Reads only the last window, because a gap may hide a later object of this name.
    private static func deletedState(of key: [UInt8], in history: any HistorySource, _ console: Console) async throws
        -> KeyState?
    {
        guard let window = await history.allWindows().last, window.end.index == history.now.index else { return nil }
        var last: KeyChange?
        try await history.visitChanges(
            of: KeySelection(.v3, KeyRange(key)), after: window.start.index, upTo: window.end.index
        ) {
            if $0.after == nil { last = $0 }
        }
        console.errorLine(
            last.map { "It was deleted at index \($0.index) (\($0.timeText)). This is its last state." }
                ?? "Searched \(window.text).")
        return last?.before
    }

    // MARK: history

    @Sendable private static func printHistory(_ invocation: V3.Invocation) async throws {
        let isJSON = try invocation.printsJSON()
        let options = options(invocation.flags)
        let console = invocation.console
        let since = try invocation.moment("since")
        let until = try invocation.moment("until")
        let history = try await invocation.source(orElse: ClusterSource(invocation)).history(
            in: .v3, from: since, to: until, leadingTo: nil)
        let key = try await invocation.objectKey(history: history, or: nil).bytes(
            prefix: invocation.flags.string("etcd-prefix"))
        let (start, isExact) = try await history.retainedIndex(since: since)
        let end = if let until { try await history.index(until: until) } else { history.now.index }
        if start > end, !isExact { throw HistoryError.notRetained(await history.allWindows()) }
        guard start <= end else { throw CommandError(v3: "--since is later than --until; exchange them") }
        let windows = await history.allWindows()
        let selection = KeySelection(.v3, KeyRange(key))
        let showsStatus = invocation.flags.bool("show-status")
        var count = 0
        var hiddenCount = 0
        try await history.visitRetainedChanges(of: selection, after: start, upTo: end) { change in
            let text = isJSON ? change.objectJSON(options).line : change.objectText(options, showsStatus: showsStatus)
            if let text { console.line(text) } else { hiddenCount += 1 }
            count += 1
        }
        if hiddenCount > 0 {
            console.errorLine(
                "\(hiddenCount) of \(count) writes changed only the status. To see them, add --show-status.")
        }
        if since != nil, isExact {
            try await history.require(after: start, upTo: end)
        } else if windows.count > 1 || windows.first?.start.index != 0 {
            console.errorLine("The retained history is \(windows.text).")
        }
        guard count == 0 else { return }
        guard (try? await history.listing(of: selection, at: end).nextKeys())?.isEmpty != true else {
            throw CommandError(v3: "\(KeyFormat.format(key)) neither exists nor changed in that time; \(spellingHint)")
        }
        console.errorLine("No changes of \(KeyFormat.format(key)).")
    }
}
