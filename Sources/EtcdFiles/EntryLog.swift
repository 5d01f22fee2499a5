import EtcdMessages
import Wire

/// The Raft log of an etcd, `member/wal`: files of records, of which each carries the checksum of all before it.
package struct EntryLog {
    package private(set) var node: UInt64 = 0
    package private(set) var cluster: UInt64 = 0
    /// The commit index of the last hard state. A lower bound: etcd does not sync a change of the commit index alone.
    package private(set) var commit: UInt64 = 0
    /// Those behind a snapshot, without a gap.
    private var entries: [Etcdfiles_Entry] = []
    private let folder: String
    /// The last one that it speaks of.
    private var newest: UInt64 = 0

    /// - Parameters:
    ///   - folder: `member/wal`.
    ///   - index: entries up to it are left out.
    package init(_ folder: String, after index: UInt64) throws(EtcdFilesError) {
        self.folder = folder
        // The names begin with a number that counts the files.
        let names = try InputFile.names(in: folder, endingIn: ".wal")
        guard !names.isEmpty else { throw .refused("\(folder) is empty: without its log an etcd lacks what came since its last snapshot") }
        var sum: UInt32?
        for name in names {
            let file = try InputFile(folder + "/" + name)
            let bytes = try file.read(at: 0, count: file.bytes)
            var records = Records(bytes: bytes, sum: sum)
            while let record = records.next() { try take(record, after: index, file.path) }
            // The last record may be one that never came to be whole: nobody was told that it is there.
            guard records.isWhole || name == names.last && records.isTorn else {
                throw .damaged(file: file.path, place: "offset \(records.offset)", reason: "a record is not what its checksum says")
            }
            sum = records.sum
        }
        guard newest >= index else {
            throw .damaged(file: folder, place: "its end", reason: "the newest snapshot has entry \(index), the log ends at \(newest)")
        }
    }

    /// The index and term of an entry, counted from 0.
    package func position(of place: Int) -> (index: UInt64, term: UInt64) { (entries[place].index, entries[place].term) }

    package var count: Int { entries.count }

    /// One of them, counted from 0, and what it does.
    package func effect(of place: Int) throws(EtcdFilesError) -> (index: UInt64, effect: EntryEffect) {
        (entries[place].index, try EntryEffect(entries[place], of: folder))
    }

    private mutating func take(_ record: Etcdfiles_Record, after index: UInt64, _ path: String) throws(EtcdFilesError) {
        switch record.type {
        case .metadata:
            guard let metadata = try? Etcdfiles_Metadata(serializedBytes: record.data) else { return }
            (node, cluster) = (metadata.nodeID, metadata.clusterID)
        case .entry:
            guard let entry = try? Etcdfiles_Entry(serializedBytes: record.data) else {
                throw .damaged(file: path, place: "an entry", reason: "it is none of Raft")
            }
            newest = entry.index
            guard entry.index > index else { return }
            // A new leader may have put another entry in its place.
            let place = entry.index - index - 1
            guard place <= UInt64(entries.count) else {
                throw .damaged(file: path, place: "entry \(entry.index)", reason: "those behind \(index + UInt64(entries.count)) are missing")
            }
            entries.removeSubrange(Int(place)...)
            entries.append(entry)
        case .state:
            // Raft's HardState (term, vote, commit) has the wire format of the first three fields of an entry.
            guard let state = try? Etcdfiles_Entry(serializedBytes: record.data) else {
                throw .damaged(file: path, place: "a hard state", reason: "it cannot be decoded")
            }
            commit = state.index
        case .snapshot:
            // A leader has sent it, when there are no entries before.
            if let mark = try? Etcdfiles_SnapshotMark(serializedBytes: record.data) { newest = max(newest, mark.index) }
        default: break
        }
    }

    /// The records of one file, up to its end or to one that is not whole.
    private struct Records {
        let bytes: [UInt8]
        /// Of everything before; nil: not known.
        private(set) var sum: UInt32?
        private(set) var offset = 0
        private(set) var isWhole = true

        /// etcd's own rule: the record goes on behind the end of the file, or a whole sector of it was never written.
        var isTorn: Bool {
            guard length < Self.lengthMax else { return false }
            let end = offset + 8 + length
            guard end <= bytes.count else { return true }
            var start = offset + 8
            while start < end {
                let next = min((start / 512 + 1) * 512, end)
                if bytes[start..<next].allSatisfy({ $0 == 0 }) { return true }
                start = next
            }
            return false
        }

        /// Of the record at `offset`.
        private var length = 0
        private static let lengthMax = 10 << 20

        init(bytes: [UInt8], sum: UInt32?) { (self.bytes, self.sum) = (bytes, sum) }

        mutating func next() -> Etcdfiles_Record? {
            // The file has its full size from the beginning, zeros at the end.
            guard let frame: UInt64 = bytes[...].littleEndian(at: offset), frame != 0 else { return nil }
            let length = frame & 0xff_ffff_ffff_ffff
            let padding = frame >> 63 == 1 ? frame >> 56 & 7 : 0
            isWhole = false
            self.length = Int(clamping: length + padding)
            guard length + padding <= UInt64(bytes.count - offset - 8),
                let record = try? Etcdfiles_Record(serializedBytes: Array(bytes[(offset + 8)..<(offset + 8 + Int(length))]))
            else { return nil }
            if record.type == .crc {
                guard sum == nil || sum == record.crc else { return nil }
                sum = record.crc
            } else {
                var crc = CRC32C(seed: sum ?? 0)
                record.data.withUnsafeBytes { crc.update($0) }
                guard crc.value == record.crc else { return nil }
                sum = crc.value
            }
            offset += 8 + Int(length + padding)
            isWhole = true
            return record
        }
    }
}
