import Foundation
import MVCC
import Raft
import Recovery
import Repair
import SQLite
import StateStore
import StateTransfer
import StorageFiles
import V2Store

extension FuzzTarget {
    /// Input: records that each change a valid backup, which is then restored and checked.
    ///
    /// A record is a kind, two bytes that select a position, and data. Kind 0 overwrites bytes of the file. The other
    /// kinds change a cell or delete a row through SQLite, as an attacker would: such a file has correct page
    /// checksums.
    static let backup = FuzzTarget(name: "backup") {
        // The cell edits select a row that does not exist, so each seed leaves the backup valid.
        [[0, 0, 0] + bytes("SQLite format 3"), [2, 5, 200] + bytes("text"), [1, 5, 200, 1], [3, 5, 200]]
    } run: { input in
        try withScratchDirectory { path in
            let file = path + "/backup.db"
            try validBackup.get().write(to: file, editedBy: input)
            guard let findings = try restoreAndCheck(file, into: path + "/restored") else { return false }
            precondition(findings.isEmpty, "the restored directory does not pass the check: \(findings)")
            return true
        }
    }

    /// Input: as for `backup`. The changed file is salvaged, and the result is checked.
    static let salvage = FuzzTarget(name: "salvage") {
        let file = try validBackup.get()
        return try [
            [0, 0, 0] + bytes("SQLite format 3"), [0, 9, 0] + bytes("corruption"),
            file.edit("nodes", "parent", kind: 2, to: bytes("x")), file.edit("nodes", "name", kind: 2, to: []),
            file.edit("nodes", "created", kind: 1, to: [99]), file.edit("nodes", "dir", kind: 1, to: [1]),
            file.edit("nodes", "modified", kind: 1, to: [1, 0, 0, 0, 0]),
        ]
    } run: { input in
        try withScratchDirectory { path in
            let file = path + "/backup.db"
            let directory = path + "/salvaged"
            try validBackup.get().write(to: file, editedBy: input)
            // With valid checksums, overwritten bytes reach the parser of pages. Without, their pages count as lost.
            if input.count.isMultiple(of: 2) { try repairChecksums(of: file) }
            guard (try? Salvage().run(file, into: directory)) != nil else { return false }
            let findings = try Check.run(directory).findings
            precondition(findings.isEmpty, "the salvaged directory does not pass the check: \(findings)")
            return true
        }
    }
}

private func repairChecksums(of file: String) throws {
    let url = URL(fileURLWithPath: file)
    var pages = try Data(contentsOf: url)
    pages.withUnsafeMutableBytes { bytes in
        for page in 0..<bytes.count / 4096 {
            PageChecksum.set(.init(rebasing: bytes[page * 4096..<(page + 1) * 4096]), number: UInt32(page + 1))
        }
    }
    try pages.write(to: url)
}

/// Returns the findings of `check` in the restored directory, or nil if `restore` rejects the source.
func restoreAndCheck(_ source: String, into directory: String) throws -> [Finding]? {
    guard (try? Restore(name: nil, peerURLs: nil, bump: 0).run(source, into: directory)) != nil else {
        return nil
    }
    return try Check.run(directory).findings
}

/// A small backup with keys of both stores, made once for each process.
private let validBackup = Result {
    try withScratchDirectory { directory in
        let path = directory + "/backup.db"
        let identity = Identity(member: MemberID(1), cluster: ClusterID(9), origin: "fuzz")
        _ = try BackupFile.make(to: path, identity: identity) { (new: StateImport) throws(StorageError) in
            for path in ["/a", "/d/b"] {
                var command = Command(.set, TreePath(path))
                command.value = [UInt8](repeating: 0x76, count: path.count * 300)
                command.expiration = 1 << 62
                try new.apply(command, at: 1)
            }
            try new.apply(.grant(lease: 7, seconds: 60))
            for key in ["a", "b", "a"] {
                var put = PutRequest(key: bytes(key), value: bytes("v"))
                put.lease = 7
                try new.apply(.operation(.put(put)))
            }
            try new.apply(.operation(.delete(DeleteRequest(KeyRange(bytes("b"))))))
            try new.finish(at: LogPosition(index: 9, term: 2))
        }
        return try EditableDatabase(path)
    }
}

/// A valid SQLite file, of which a fuzz input makes an edited copy.
struct EditableDatabase: Sendable {
    private let contents: Data
    /// All columns of all tables.
    private let columns: [(table: String, name: String, key: String)]

    init(_ path: String) throws {
        contents = try Data(contentsOf: URL(fileURLWithPath: path))
        let connection = try Connection(path, as: .immutable)
        defer { connection.close() }
        let rows = try connection.prepare(
            """
            SELECT t.name, c.name, (SELECT name FROM pragma_table_info(t.name) ORDER BY pk DESC LIMIT 1)
            FROM sqlite_schema t, pragma_table_info(t.name) c WHERE t.type = 'table' ORDER BY t.rowid, c.cid
            """)
        var columns: [(table: String, name: String, key: String)] = []
        while try rows.step() { columns.append((rows.text(0), rows.text(1), rows.text(2))) }
        self.columns = columns
    }

    /// The record that sets a cell in the first row of a table.
    func edit(_ table: String, _ column: String, kind: UInt8, to data: [UInt8]) throws -> [UInt8] {
        guard let position = columns.firstIndex(where: { $0.table == table && $0.name == column }) else {
            throw StorageError.rejected("there is no column \(table).\(column)")
        }
        return [kind, UInt8(position), 0] + data
    }

    /// - Parameter input: Records as described at `FuzzTarget.backup`.
    func write(to file: String, editedBy input: [UInt8]) throws {
        try contents.write(to: URL(fileURLWithPath: file))
        let edits = Records.split(input).filter { $0.count >= 3 }
        try changeCells(edits.filter { $0[0] % 4 != 0 }, of: file)
        let handle = try FileHandle(forWritingTo: URL(fileURLWithPath: file))
        for edit in edits where edit[0] % 4 == 0 {
            try handle.seek(toOffset: UInt64((Int(edit[1]) << 8 | Int(edit[2])) * 4 % contents.count))
            try handle.write(contentsOf: edit.dropFirst(3))
        }
        try handle.close()
    }

    /// Kind 1 sets a cell to an integer, 2 to text or a blob, and 3 deletes the row. A row that does not exist is left
    /// alone.
    private func changeCells(_ edits: [[UInt8]], of path: String) throws {
        let connection = try Connection(path, as: .scratch)
        defer { connection.close() }
        for edit in edits {
            let (table, name, key) = columns[Int(edit[1]) % columns.count]
            let row = #"WHERE "\#(key)" = (SELECT "\#(key)" FROM \#(table) LIMIT 1 OFFSET \#(edit[2] / 64))"#
            let data = edit.dropFirst(3)
            let blob = "x'\(data.map { String(0x100 + Int($0), radix: 16).dropFirst() }.joined())'"
            let number = data.reduce(Int64(0)) { $0 << 8 | Int64($1) }
            let values = edit[0] % 4 == 1 ? ["\(number)"] : [blob, "CAST(\(blob) AS TEXT)"]
            let updates = values.map { #"UPDATE \#(table) SET "\#(name)" = \#($0) \#(row)"# }
            // The table's types and constraints reject many of these.
            for sql in edit[0] % 4 == 3 ? ["DELETE FROM \(table) \(row)"] : updates { try? connection.execute(sql) }
        }
    }
}
