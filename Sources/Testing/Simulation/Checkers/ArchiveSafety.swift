import Archiving
import Codec
import Raft
import StateStore
import StorageFiles

/// Checks what the members of an `ArchiveSimulation` add to their archive. It knows from which log each file was made,
/// and so reads none.
struct ArchiveSafety {
    private struct File {
        let name: HistoryFile
        let timeline: Timeline
        /// The entries up to the end of the file.
        let log: ArraySlice<LogEntry>
        var isTorn = false
    }

    /// Two jobs of one process that were running at once.
    private struct Overlap {
        let jobs: [Int]
        /// The timelines that had their `timeline` record when the second job began.
        let recorded: Set<Timeline>
    }

    /// The segments and base snapshots by their paths.
    private var files: [String: File] = [:]
    /// The timelines that have had a `timeline` record. A member cannot know at once that the archive was emptied.
    private var recorded: Set<Timeline> = []
    /// The number of files and records that have been stored.
    private(set) var changes = 0
    private var overlaps: [Overlap] = []
    /// The timeline of the file that each job has stored.
    private var uploads: [Int: Timeline] = [:]

    var paths: [String] { files.keys.sorted() }

    /// Whether the archive has a file that the cluster's log does not contain.
    func hasFiles(foreignTo cluster: ScriptedCluster) -> Bool {
        let timeline = cluster.timeline
        return files.values.contains { $0.timeline == timeline && !cluster.log.starts(with: $0.log) }
    }

    func isForeign(_ path: String, to cluster: ScriptedCluster) -> Bool {
        files[path].map { !cluster.log.starts(with: $0.log) } ?? false
    }

    func writer(of path: String) -> MemberID? { files[path]?.name.member }

    func hasTimelines(besides timeline: Timeline) -> Bool { files.values.contains { $0.timeline != timeline } }

    func isTorn(_ path: String) -> Bool { files[path]?.isTorn == true }

    mutating func tore(_ path: String) { files[path]?.isTorn = true }

    /// Takes a file or a directory.
    mutating func removed(_ path: String) { files = files.filter { $0.key != path && !$0.key.hasPrefix(path + "/") } }

    /// - Parameter mayContradict: Whether the writer had no means to know of another history.
    mutating func stored(
        _ file: HistoryFile, at path: String, in timeline: Timeline, from log: [LogEntry], mayContradict: Bool
    )
        throws(Violation)
    {
        let log = log.prefix(Int(file.end))
        changes += 1
        guard files[path]?.isTorn != false else { throw Violation("archived files stay", "\(path) was replaced") }
        let contradicted = files.filter { _, other in
            !other.isTorn && other.timeline == timeline && !zip(other.log, log).allSatisfy { $0 == $1 }
        }
        // A member compares only with segments that overlap its file. See "Old volumes" in
        // docs/architecture/archive.md.
        let mayContradict =
            mayContradict || contradicted.values.allSatisfy { file.end <= $0.name.start }
            || contradicted.values.allSatisfy(\.name.isBase)
        files[path] = File(name: file, timeline: timeline, log: log)
        if !mayContradict, let other = contradicted.keys.min() {
            throw Violation("one history", "\(path) was added, and contradicts \(other)")
        }
    }

    /// - Parameter beganEmpty: Whether the writer's timeline began with an empty store.
    mutating func stored(_ record: RemoteRecord, beganEmpty: Bool) throws(Violation) {
        changes += 1
        switch record {
        case .timeline(let timeline, _): recorded.insert(timeline)
        case .seen where beganEmpty: throw Violation("empty start", "it has written \(record.name)")
        default: break
        }
    }

    // MARK: Jobs

    /// - Parameter running: The other jobs of its process.
    mutating func started(_ job: ScriptedProcess.Job, beside running: [ScriptedProcess.Job]) throws(Violation) {
        for other in running where other.work.kind == job.work.kind {
            guard job.work.kind != .audit else { throw Violation("one listing", "two audits run at once") }
            overlaps.append(Overlap(jobs: [other.number, job.number], recorded: recorded))
        }
    }

    /// Notes that a job has uploaded a segment or a base snapshot to a bucket. Until then, it could have been one that
    /// adds a record.
    mutating func uploaded(to timeline: Timeline, by job: Int) throws(Violation) {
        uploads[job] = timeline
        for overlap in overlaps where overlap.jobs.contains(job) {
            let timelines = overlap.jobs.compactMap { uploads[$0] }
            guard timelines.count == 2 else { continue }
            guard timelines[0] == timelines[1] else {
                throw Violation("order of uploads", "uploads to \(timelines[0]) and \(timelines[1]) overlap")
            }
            guard overlap.recorded.contains(timeline) else {
                throw Violation("order of uploads", "two uploads overlap before \(timeline) has its record")
            }
        }
    }

    /// Whether two jobs that were running at once have both uploaded a file.
    var hasOverlappingUploads: Bool { overlaps.contains { $0.jobs.allSatisfy { uploads[$0] != nil } } }
}
