import Recovery
import StorageFiles

/// The `hashkv` and `defrag --data-dir` commands, which work on files.
extension V3 {
    enum OfflineCommands {
        @Sendable static func hash(_ invocation: Invocation) async throws {
            guard invocation.arguments.count == 1 else {
                throw CommandError(v3: "accepts 1 arg(s), received \(invocation.arguments.count)")
            }
            invocation.console.startProgress("hashing")
            let snapshot = try SavedSnapshot(invocation.arguments[0])
            let unchecked = try snapshot.checkDigest()
            let found = try snapshot.hash(revision: invocation.flags.int("rev"))
            for notice in snapshot.notices + unchecked { invocation.console.errorLine("note: \(notice)") }
            let row = ["\(found.hash)", "\(found.revision)", "\(found.compacted)"]
            try invocation.printer.print(
                simple: { $0.add(rows: [row]) },
                fields: {
                    $0.add("\"Hash\" : \(row[0])", "\"Hash revision\" : \(row[1])", "\"Compact revision\" : \(row[2])")
                },
                json: { "{\"hash\":\(row[0]),\"hashRevision\":\(row[1]),\"compactRevision\":\(row[2])}" },
                table: { FramedTable.text(["hash", "hash revision", "compact revision"], [row]) })
        }

        @Sendable static func defragment(_ invocation: Invocation) async throws {
            let path = invocation.flags.string("data-dir")
            guard !path.isEmpty else { throw CommandError(v3: "required flag(s) \"data-dir\" not set") }
            invocation.console.startProgress("defragmenting")
            do throws(StorageError) {
                if let sizes = try Defragmentation.run(path) {
                    invocation.console.errorLine(
                        "finished defragmenting \(path): \(sizes.before) bytes before, \(sizes.after) after")
                } else {
                    invocation.console.errorLine(
                        "note: \(path) is unchanged, because its server must recover it first; it then reclaims the space itself"
                    )
                }
            } catch {
                throw CommandError(v3: "Failed to defragment etcd data[\(path)] (\(error))")
            }
        }
    }
}
