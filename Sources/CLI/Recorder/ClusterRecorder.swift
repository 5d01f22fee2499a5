import Codec
import EtcdClient
import EtcdProto
import GRPCTransport
import Glibc
import HTTPTransport
import HistoryStore
import MVCC
import NIOCore
import Platform
import Recovery
import ReplicaRuntime
import StateStore
import StorageFiles
import SwiftProtobuf
import TLS

/// Follows a running etcd into a data directory. See "The recorder" in docs/architecture/history.md. Confined to one
/// thread.
package final class ClusterRecorder {
    private static let second = HistorySettings.second
    private static let maxWatches = 64
    /// The interval of kube-apiserver's compactions.
    private static let compactionInterval =
        Int64(Failpoint.limit("ETCLITE_RECORDER_COMPACTION_SECONDS", otherwise: 300)) * second

    package let status = RecorderStatus()
    private let settings: RecorderSettings
    private let loop: any EventLoop
    private let isStopping: () -> Bool
    private let report: @Sendable (String) -> Void
    private let directory: RecordingDirectory
    private var store: RecordingStore?
    private var needsListing = false
    /// Set when a comparison has found a difference, until one has succeeded. Meanwhile no watch starts, and no gap is
    /// accepted.
    private var isContradicted = false
    private var mismatches = Mismatches()
    private var hasFollowed = false
    /// Set when several watches have gained nothing over one.
    private var nextCatchUp = MonotonicTime.min
    private var compactedAt = WallClock.monotonic
    /// The pause after a failure on a reachable member, where each attempt may read all keys.
    private var backoff: Int64 = 0
    /// It doubles when it is reached, because etcd may need long for one fragment of a large revision.
    private var maxSilence = 60 * ClusterRecorder.second
    private var reportedFailures: Set<String> = []

    /// Locks the directory, and tunes the process for little memory.
    package init(
        _ settings: RecorderSettings, loop: any EventLoop, isStopping: @escaping () -> Bool,
        report: @escaping @Sendable (String) -> Void
    ) throws {
        self.settings = settings
        self.loop = loop
        self.isStopping = isStopping
        self.report = report
        Allocator.returnLargeBlocks()
        // For the large responses of the watch. Nothing in this process expires them.
        Allocator.keepSparePages()
        CacheScale.fit(budgetBytes: 128 << 20)
        directory = try RecordingDirectory(settings.dataDirectory)
        if try !directory.hasRecording(), let path = settings.history.archiveDirectory {
            try ReplicaService.prepareArchive(at: path)
        }
    }

    /// Records until `isStopping`. Throws only for a failure that waiting cannot cure.
    package func run() throws {
        var attempt = 0
        while !isStopping() {
            let endpoint = settings.endpoints[attempt % settings.endpoints.count]
            attempt += 1
            var delay = Self.second / 2
            do {
                try RecordingStore.requireSpace(at: directory.files.path)
                if store == nil, try directory.hasRecording() { _ = try openStore() }
                let source = try EtcdSource(endpoint, settings, loop: loop)
                let head = try source.head()
                backoff = min(max(2 * backoff, Self.second / 4), 60 * Self.second)
                defer { delay = backoff }
                let store = try synchronize(with: source, head)
                report(
                    "recording \(endpoint.hostHeader) after revision \(store.revision), on timeline \(store.timeline)")
                hasFollowed = true
                isContradicted = false
                reportedFailures = []
                mismatches = Mismatches()
                do { try follow(source, into: store) } catch RecorderError.unrecordable(let reason) {
                    try store.confirm()
                    report("\(reason); listing the keys again")
                    try self.store.take()?.close()
                    needsListing = true
                }
            } catch { try handle(error, of: endpoint) }
            do { try endAttempt() } catch { try handle(error, of: endpoint) }
            status.noteInterruption()
            pause(for: delay)
        }
        try store.take()?.close()
    }

    /// Unconfirmed changes stay in the log, and the next attempt resumes after them.
    private func endAttempt() throws {
        guard let store else { return }
        guard store.comparison != nil else { return try commit(store) }
        try store.writeLog()
        try self.store.take()?.close()
    }

    private func handle(_ error: any Error, of endpoint: HTTPURL) throws {
        var text = "\(endpoint.hostHeader): \(endpoint.explain(error))"
        switch error {
        case is CancellationError: return
        case RecorderError.contradicted(_, let kept):
            isContradicted = true
            do { try store?.discard(after: kept) } catch { try handle(error, of: endpoint) }
            try store.take()?.close()
        case StorageError.diskFull, StorageError.locked:
            // Without its archiver, a paused recorder gives up none of its history.
            try store.take()?.close()
            text = "\(error)"
        case is StorageError: throw error
        case is TLSError where !hasFollowed: throw StorageError.rejected("\(error); check --cacert, --cert and --key")
        // INVALID_ARGUMENT and PERMISSION_DENIED. Later on, an operator may be in the middle of changing the user.
        case V3CallError.rejected(let code, _) where !hasFollowed && [3, 7].contains(code):
            throw StorageError.rejected("\(text); give a --user who may read all keys")
        default: break
        }
        if reportedFailures.count > 100 { reportedFailures = [] }
        if reportedFailures.insert(text).inserted { report("\(text); trying again") }
    }

    private func pause(for nanoseconds: Int64, while condition: () -> Bool = { true }) {
        let deadline = WallClock.monotonic + nanoseconds
        while WallClock.monotonic < deadline, !isStopping(), condition() { usleep(20_000) }
    }

    private func openStore() throws -> RecordingStore {
        let opened = try RecordingStore(directory.files, settings.history, report: report)
        guard opened.excluded == settings.excluded else {
            try opened.close()
            throw StorageError.rejected(
                "the recording in \(directory.files.path) excludes \(opened.excluded), and cannot change to \(settings.excluded). "
                    + "It and its archive keep what they have until you delete them. Give the earlier --exclude-prefix flags, "
                    + "or move the directory away to start a new recording")
        }
        store = opened
        status.noteOpened(age: WallClock.systemTime - opened.committedTime)
        pause(for: 30 * Self.second) { opened.awaitsBase }
        try commit(opened)
        return opened
    }

    /// Does not wait for the comparison.
    private func commit(_ store: RecordingStore) throws {
        if store.comparison == nil { try store.commit() } else { try store.writeLog() }
        status.noteRecorded(by: store)
    }

    // MARK: Listing

    /// Returns a store whose keys are those of the cluster at the store's revision, or whose `comparison` will tell.
    private func synchronize(with source: EtcdSource, _ head: EtcdSource.Head) throws -> RecordingStore {
        var mayContinue = false
        var wasEqual = false
        if let store, store.timeline.cluster.value == head.cluster, store.revision <= head.revision {
            // etcd would accept a watch from the compacted revision itself, but may have dropped that revision's
            // deletions.
            let count = try source.countKeys(at: store.revision)
            if try count == store.keyCount() {
                store.comparison = try BackgroundComparison(of: store, with: source, isStopping: isStopping)
                if !isContradicted, !needsListing { return store }
                do {
                    try store.commit()
                    wasEqual = true
                } catch RecorderError.contradicted(_, store.index) { store.comparison = nil }
            }
            if count != nil { isContradicted = !wasEqual }
            if wasEqual, !needsListing { return store }
            mayContinue = wasEqual || !isContradicted && !mismatches.contains(source.url.hostHeader)
        }
        if store != nil, !mayContinue { try confirmMismatch(of: source) }
        try replaceState(from: source, mayContinue: mayContinue, wasEqual: wasEqual)
        needsListing = false
        mismatches = Mismatches()
        return try openStore()
    }

    /// Throws while another attempt may still find the recorded cluster.
    private func confirmMismatch(of source: EtcdSource) throws {
        if mismatches.add(source.url.hostHeader, of: settings.endpoints.map(\.hostHeader), at: WallClock.monotonic) {
            return
        }
        backoff = min(backoff, 2 * Self.second)
        throw RecorderError.interrupted("its cluster does not match the recording")
    }

    /// Closes the store, and replaces its state with a new listing.
    ///
    /// - Parameter wasEqual: Whether the cluster has just shown the recorded keys at the recorded revision.
    private func replaceState(from source: EtcdSource, mayContinue: Bool, wasEqual: Bool) throws {
        if mayContinue { try store?.retainListing() }
        var comparison = mayContinue ? try store.map { try ListingComparison($0, at: $0.revision) } : nil
        // It would remove history to make room for the listing's temporary files.
        store?.stopArchiver()
        let listed = Result {
            try Listing(of: source, in: directory.files.path, isStopping: isStopping) { try comparison?.add($0) }
        }
        let isContinued = comparison.take().map { wasEqual ? !$0.isContradicted : $0.mayBeSuccessor } == true
        let old = store.map {
            (timeline: $0.timeline, index: $0.index, revision: $0.revision, archiver: $0.archiverStatus)
        }
        let clockSteps = store?.clockSteps ?? 0
        let wasConfirmed = store?.isConfirmed ?? true
        try store.take()?.close()
        let listing = try listed.get()
        guard let old else { return try directory.startTimeline(with: listing, ending: nil) }
        // Each report precedes its change, so that a kill cannot hide one.
        if isContinued, listing.head.revision > old.revision {
            if !wasConfirmed {
                let reopened = try openStore()
                try reopened.confirm()
                try reopened.commit()
                try store.take()?.close()
            }
            if let path = try directory.preserveState(at: old.index, of: old.timeline) {
                report("the history cannot restore revision \(old.revision), so its keys are saved in \(path)")
            }
            report(
                "gap: the changes of revisions \(old.revision + 1) to \(listing.head.revision) are missing from the history"
            )
            try directory.continueTimeline(old.timeline, with: listing, clockSteps: clockSteps)
            status.noteGap()
        } else {
            if mayContinue { try confirmMismatch(of: source) }
            let isArchived = old.archiver.destinations.allSatisfy { wasConfirmed && $0.lag == 0 && $0.isRestorable }
            report(
                "new timeline: the cluster was restored, or is another one. The recording up to revision \(old.revision) "
                    + "stays in \(directory.path(ofEnded: old.timeline))"
                    + (isArchived ? " until you remove it" : "; keep it, because the archive lacks part of it"))
            try directory.startTimeline(with: listing, ending: old.timeline)
            status.noteNewTimeline()
        }
    }

    // MARK: Watching

    private func follow(_ source: EtcdSource, into store: RecordingStore) throws {
        let first = store.revision
        try catchUp(with: source, into: store)
        if store.revision > first { report("caught up from revision \(first) to \(store.revision)") }
        while !isStopping() {
            do { try watch(source, into: store, inFragments: false) } catch RecorderError.needsFragments {
                try watch(source, into: store, inFragments: true)
            }
            try catchUp(with: source, into: store)
        }
    }

    /// etcd reads the whole backlog of a lagging watch for each batch that it sends, so one watch may never catch up
    /// with a busy cluster. Several watches share that read.
    private func catchUp(with source: EtcdSource, into store: RecordingStore) throws {
        var width = 4
        while !isStopping() {
            let head = try source.head().revision
            let first = store.revision
            let count = min(width, Int((head - first) / EtcdSource.batchRevisions))
            guard count >= 2 else { return }
            status.noteSource(revision: head)
            let batches = try source.readBatches(from: first + 1, count: count)
            for batch in batches {
                let response = try Etcdserverpb_WatchResponse(serializedBytes: batch)
                // Another server may send batches of another length.
                guard response.events.first?.kv.modRevision == store.revision + 1, !response.fragment else { break }
                var open: RevisionBuilder?
                try record(response, from: source, continuing: &open, into: store)
            }
            try maintain(store, checkingWith: source)
            try commit(store)
            guard store.revision - first > EtcdSource.batchRevisions, let largest = batches.map(\.count).max() else {
                nextCatchUp = WallClock.monotonic + 10 * Self.second
                return
            }
            width = min(Self.maxWatches, EtcdSource.maxBatchesBytes / largest)
        }
    }

    /// Continues the comparison, notes the cluster's authentication, and compacts when that is due.
    private func maintain(_ store: RecordingStore, checkingWith source: EtcdSource) throws {
        if try store.comparison?.advance() == true { try store.confirm() }
        if store.comparison == nil, try source.hasAuthentication() { try store.noteMissingUsers() }
        guard store.comparison == nil, WallClock.monotonic - compactedAt >= Self.compactionInterval else { return }
        compactedAt = WallClock.monotonic
        try store.compact()
        try commit(store)
        // A lost deletion is the one difference that no later event has to reveal.
        if let count = try source.countKeys(at: store.revision), try count != store.keyCount() {
            throw RecorderError.interrupted("the cluster has another number of keys than the recording")
        }
    }

    /// Returns when etcd sends too slowly. A watch in fragments also returns once it has caught up.
    private func watch(_ source: EtcdSource, into store: RecordingStore, inFragments: Bool) throws {
        let feed = WatchFeed()
        let start = WallClock.monotonic
        let first = store.revision
        let tasks = feed.start(source, from: store.revision + 1, inFragments: inFragments, status: status)
        defer { for task in tasks { task.cancel() } }
        defer { store.endWatch() }
        var open = RevisionBuilder?.none
        var heardAt = start
        while !isStopping() {
            let message = try feed.next()
            if let message {
                try record(
                    Etcdserverpb_WatchResponse(serializedBytes: message), from: source, continuing: &open, into: store)
            }
            let now = WallClock.monotonic
            if message != nil || status.sourceRevision <= store.revision { heardAt = now }
            guard now - heardAt < maxSilence else {
                maxSilence = min(2 * maxSilence, 600 * Self.second)
                throw RecorderError.interrupted("the watch is silent although the cluster has changed")
            }
            if now - start > 5 * Self.second {
                backoff = 0
                if inFragments, message == nil, open == nil, status.sourceRevision <= store.revision { return }
            }
            let isStarved =
                message == nil && open == nil && status.sourceRevision - store.revision > 2 * EtcdSource.batchRevisions
            if isStarved, store.revision > first, now >= nextCatchUp { return }
            try maintain(store, checkingWith: source)
            if try store.commitIfDue() { status.noteRecorded(by: store) } else if message == nil { usleep(20_000) }
        }
    }

    /// - Parameter open: The revision with which the last fragment ended, and which may have more events.
    private func record(
        _ response: Etcdserverpb_WatchResponse, from source: EtcdSource, continuing open: inout RevisionBuilder?,
        into store: RecordingStore
    ) throws {
        guard !response.canceled, response.compactRevision == 0 else {
            let reason = response.compactRevision == 0 ? response.cancelReason : "its next revision is compacted"
            throw RecorderError.interrupted("the watch was cancelled: \(reason)")
        }
        try source.requireSameCluster(response.header)
        func finish() throws {
            if let built = open.take() { try store.record(built, leaseSeconds: source.grantedSeconds) }
        }
        for event in response.events {
            let state = KeyValue(event.kv)
            guard !state.key.isEmpty else { throw GRPCClient.Failure.invalidResponse }
            if open?.revision != state.modified {
                try finish()
                // A new watch gets a revision that this one has lost, unless it is compacted.
                guard state.modified == store.revision + 1 else {
                    throw RecorderError.interrupted("the watch sent revision \(state.modified) after \(store.revision)")
                }
                open = RevisionBuilder(revision: state.modified)
            }
            if source.excluded.contains(state.key) {
                open?.hasExcludedKeys = true
            } else if event.type == .delete {
                try open?.delete(state.key, in: store)
            } else {
                try open?.put(state)
            }
        }
        if !response.fragment, !response.events.isEmpty { try finish() }
    }
}
