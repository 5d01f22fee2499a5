import Codec
import EtcdProto
import StorageFiles

/// A reader for etcd's Raft log in `member/wal`. Each record carries a rolling CRC that covers all earlier records.
package struct EtcdWAL {
    package private(set) var node: UInt64 = 0
    package private(set) var cluster: UInt64 = 0
    /// The commit index of the last hard state. It is a lower bound, because etcd does not fsync when only the commit
    /// index changes.
    package private(set) var commit: UInt64 = 0
    /// The term of the last hard state.
    package private(set) var term: UInt64 = 0
    /// The contiguous entries after the snapshot.
    private var entries: [Etcdfiles_Entry] = []
    private let directory: String
    /// The last index that an entry or snapshot record mentions.
    private var lastIndex: UInt64 = 0

    /// - Parameters:
    ///   - directory: The path of `member/wal`.
    ///   - index: Entries up to and including this index are skipped.
    package init(_ directory: String, after index: UInt64) throws(StorageError) {
        self.directory = directory
        // File names begin with a sequence number.
        let names = try InputFile.names(in: directory, endingIn: ".wal")
        guard !names.isEmpty else {
            throw .rejected("\(directory) has no WAL files, so all changes since etcd's last snapshot are missing")
        }
        var checksum: UInt32?
        for name in names {
            let file = try InputFile(directory + "/" + name)
            let bytes = try file.read(at: 0, count: file.bytes)
            var records = RecordReader(bytes: bytes, checksum: checksum)
            while let record = records.next() { try handleRecord(record, after: index, file.path) }
            // The last record may be torn. It was then never acknowledged, so ignoring it is safe.
            guard records.isIntact || name == names.last && records.isTorn else {
                throw .corrupted(
                    file: file.path, location: "offset \(records.offset)", reason: "record checksum mismatch")
            }
            checksum = records.checksum
        }
        guard lastIndex >= index else {
            throw .corrupted(
                file: directory, location: "the end of the WAL",
                reason: "the latest snapshot is at index \(index), but the log ends at index \(lastIndex)")
        }
    }

    /// Returns the index and term of the entry at a zero-based offset.
    package func position(of offset: Int) -> (index: UInt64, term: UInt64) {
        (entries[offset].index, entries[offset].term)
    }

    package var count: Int { entries.count }

    /// Returns the index and effect of the entry at a zero-based offset.
    package func effect(of offset: Int) throws(StorageError) -> (index: UInt64, effect: EntryEffect) {
        (entries[offset].index, try EntryEffect(entries[offset], of: directory))
    }

    /// Returns the requester of the v3 request at a zero-based offset.
    package func requester(of offset: Int) throws(StorageError) -> LoggedRequester {
        let request: Etcdfiles_InternalRaftRequest = try decode(entries[offset].data, of: directory)
        return LoggedRequester(request.header)
    }

    private mutating func handleRecord(_ record: Etcdfiles_Record, after index: UInt64, _ path: String)
        throws(StorageError)
    {
        switch record.type {
        case .metadata:
            guard let metadata = try? Etcdfiles_Metadata(serializedBytes: record.data) else { return }
            node = metadata.nodeID
            cluster = metadata.clusterID
        case .entry:
            guard let entry = try? Etcdfiles_Entry(serializedBytes: record.data) else {
                throw .corrupted(file: path, location: "an entry", reason: "it cannot be decoded")
            }
            lastIndex = entry.index
            // An entry replaces all earlier records at or after its index, even if the snapshot includes the entry
            // itself.
            guard entry.index > index else { return entries.removeAll() }
            let offset = entry.index - index - 1
            guard offset <= UInt64(entries.count) else {
                throw .corrupted(
                    file: path, location: "entry \(entry.index)",
                    reason: "the entries after index \(index + UInt64(entries.count)) are missing")
            }
            entries.removeSubrange(Int(offset)...)
            entries.append(entry)
        case .state:
            // Raft's HardState (term, vote, commit) has the wire format of the first three fields of an entry.
            guard let state = try? Etcdfiles_Entry(serializedBytes: record.data) else {
                throw .corrupted(file: path, location: "a hard state", reason: "it cannot be decoded")
            }
            term = UInt64(clamping: state.type.rawValue)
            commit = state.index
        case .snapshot:
            guard let mark = try? Etcdfiles_SnapshotMark(serializedBytes: record.data) else { return }
            // Without preceding entries, the snapshot came from the leader.
            lastIndex = max(lastIndex, mark.index)
            // Terms never decrease within a log, so entries of an older term belong to a log that the snapshot
            // replaced.
            if mark.index == index, let first = entries.first, first.term < mark.term { entries.removeAll() }
        default: break
        }
    }

    /// Reads the records of one file, up to its end or to the first invalid record.
    private struct RecordReader {
        let bytes: [UInt8]
        /// The rolling CRC of all earlier records; nil if not yet known.
        private(set) var checksum: UInt32?
        private(set) var offset = 0
        private(set) var isIntact = true

        /// As in etcd, a record is torn if it extends past the end of the file or one of its sectors is all zeros.
        var isTorn: Bool {
            guard length < Self.maxLength else { return false }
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

        /// The length of the record at `offset`, including padding.
        private var length = 0
        private static let maxLength = 10 << 20

        init(bytes: [UInt8], checksum: UInt32?) {
            self.bytes = bytes
            self.checksum = checksum
        }

        mutating func next() -> Etcdfiles_Record? {
            // etcd preallocates the file, so a zero length marks the end.
            guard let frame: UInt64 = bytes[...].littleEndian(at: offset), frame != 0 else { return nil }
            let length = frame & 0xff_ffff_ffff_ffff
            let padding = frame >> 63 == 1 ? frame >> 56 & 7 : 0
            isIntact = false
            self.length = Int(clamping: length + padding)
            guard length + padding <= UInt64(bytes.count - offset - 8),
                let record = try? Etcdfiles_Record(
                    serializedBytes: Array(bytes[(offset + 8)..<(offset + 8 + Int(length))]))
            else { return nil }
            if record.type == .crc {
                guard checksum == nil || checksum == record.crc else { return nil }
                checksum = record.crc
            } else {
                var crc = CRC32C(seed: checksum ?? 0)
                record.data.withUnsafeBytes { crc.update($0) }
                guard crc.value == record.crc else { return nil }
                checksum = crc.value
            }
            offset += 8 + Int(length + padding)
            isIntact = true
            return record
        }
    }
}
