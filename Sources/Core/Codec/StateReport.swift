import Raft
import V2Store

/// A fixed-size summary of a member's state after it applied one entry. Members that applied the same log have equal
/// digests.
///
/// Members of different versions compare digests, so the way a field is computed never changes.
package struct StateDigest: Equatable, Sendable {
    package var position: LogPosition
    /// The v3 revision.
    package var revision: Int64 = 1
    /// The v3 compaction revision.
    package var compacted: Int64 = 0
    /// The v2 index.
    package var keysIndex: UInt64 = 0
    /// The keys of both APIs.
    package var keys = StateHash()
    package var leases: UInt64 = 0
    /// The users and roles of both APIs.
    package var access: UInt64 = 0
    package var members: UInt64 = 0

    package init(position: LogPosition) { self.position = position }

    /// The names of the parts that differ, for the operator.
    package func differences(from other: StateDigest) -> [String] {
        let parts: [(name: String, isEqual: Bool)] = [
            ("log term", position.term == other.position.term), ("revision", revision == other.revision),
            ("compaction revision", compacted == other.compacted), ("v2 index", keysIndex == other.keysIndex),
            ("keys", keys == other.keys), ("leases", leases == other.leases),
            ("users and roles", access == other.access),
            ("membership", members == other.members),
        ]
        return parts.filter { !$0.isEqual }.map(\.name)
    }
}

/// A member's conclusion from comparing its state with that of the voters. The raw values are sent; never renumber.
package enum StateStatus: UInt8, Sendable {
    /// No difference is known, or a majority has the same state.
    case serving = 0
    /// The state differs from a voter's, and neither side has a majority. Ends when one has.
    case disputed = 1
    /// The state differs from the majority's, and both sides match their own state hashes. Permanent.
    case diverged = 2
    /// The state differs from the majority's, and both sides check their files to learn which is wrong.
    case outvoted = 3
}

/// The message by which members compare their state.
package struct StateReport: Equatable, Sendable {
    /// One for each bit of an index.
    package static let maxDigests = 64

    package var status: StateStatus
    /// In ascending order of their indexes.
    package var digests: [StateDigest]
    /// Whether the sender knows of an open difference, and its files have passed a check since it learned of that.
    package var isChecked: Bool
    /// Differs between the runs of the sender, which may have healed in between.
    package var incarnation: UInt64
    /// One for each destination of the sender, so at most two.
    package var archives: [ArchiveReport]

    package init(
        status: StateStatus, digests: [StateDigest], isChecked: Bool = false, incarnation: UInt64 = 0,
        archives: [ArchiveReport] = []
    ) {
        self.archives = archives
        self.isChecked = isChecked
        self.incarnation = incarnation
        self.status = status
        self.digests = digests
    }
}

/// A `StateReport` as bytes: the status, the number of digests and `isChecked` (a byte each), the incarnation, then ten
/// words for each digest, the number of archive reports (a byte), and those.
enum StateReportCodec {
    private static let wordsPerDigest = 10

    static func size(of report: StateReport) -> Int {
        report.archives.reduce(12) { $0 + $1.size } + 8 * wordsPerDigest * report.digests.count
    }

    /// - Precondition: the report has at most `StateReport.maxDigests` digests.
    static func encode(_ report: StateReport, into writer: inout ByteWriter) {
        writer.write(report.status.rawValue)
        writer.write(UInt8(report.digests.count))
        writer.write(report.isChecked)
        writer.write(report.incarnation)
        for digest in report.digests {
            let words: [UInt64] = [
                digest.position.index.value, digest.position.term.value, UInt64(bitPattern: digest.revision),
                UInt64(bitPattern: digest.compacted), digest.keysIndex, digest.keys.high, digest.keys.low,
                digest.leases,
                digest.access, digest.members,
            ]
            for word in words { writer.write(word) }
        }
        writer.write(UInt8(report.archives.count))
        for archive in report.archives { archive.encode(into: &writer) }
    }

    static func decode(from reader: inout ByteReader) -> StateReport? {
        guard let status = reader.readByte().flatMap({ StateStatus(rawValue: $0) }), let count = reader.readByte(),
            Int(count) <= StateReport.maxDigests, let isChecked = reader.readBool(), let incarnation = reader.readWord()
        else { return nil }
        var digests: [StateDigest] = []
        for _ in 0..<count {
            let words = (0..<wordsPerDigest).compactMap { _ in reader.readWord() }
            guard words.count == wordsPerDigest, words[0] > digests.last?.position.index.value ?? 0 else { return nil }
            var digest = StateDigest(position: LogPosition(index: Index(words[0]), term: Term(words[1])))
            digest.revision = Int64(bitPattern: words[2])
            digest.compacted = Int64(bitPattern: words[3])
            digest.keysIndex = words[4]
            digest.keys = StateHash(high: words[5], low: words[6])
            digest.leases = words[7]
            digest.access = words[8]
            digest.members = words[9]
            digests.append(digest)
        }
        guard let destinations = reader.readByte(), destinations <= 2 else { return nil }
        let archives = (0..<destinations).compactMap { _ in ArchiveReport.decode(from: &reader) }
        guard archives.count == Int(destinations) else { return nil }
        return StateReport(
            status: status, digests: digests, isChecked: isChecked, incarnation: incarnation, archives: archives)
    }
}
