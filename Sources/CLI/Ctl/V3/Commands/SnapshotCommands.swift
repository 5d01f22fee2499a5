import Discovery
import EtcdFormats
import EtcdProto
import GoCompat
import Platform
import ProcessSupport
import Recovery
import StorageFiles

/// The `snapshot` commands. A snapshot of etclite is an SQLite backup file; a snapshot of etcd is a bbolt file.
extension V3 {
    enum SnapshotCommands {
        /// The size of the SHA-256 digest that the server sends after the file.
        private static let digestBytes = 32

        @Sendable static func save(_ invocation: Invocation) async throws {
            let path = try invocation.singleArgument("snapshot save expects one argument")
            let client = try await invocation.connect()
            guard client.endpoints.count == 1 else {
                let list = client.endpoints.map(\.text).joined(separator: " ")
                throw saveError("snapshot must be requested to one selected node, not multiple [\(list)]")
            }
            let options = invocation.options
            Allocator.returnLargeBlocks()
            Allocator.keepSparePages()
            let target = SnapshotSink(path)
            do {
                var remainingBytes: UInt64? = nil
                var received: UInt64 = 0
                invocation.console.startProgress("waiting for the server's copy")
                try await client.stream(
                    .snapshot, [.init()], timeout: options.hasCommandTimeout ? options.commandTimeout : nil
                ) {
                    chunk in
                    if received == 0, chunk.mayBeStale {
                        invocation.console.errorLine("note: \(Backup.staleNotice)")
                        target.markDoubtful()
                    }
                    try chunk.blob.withUnsafeBytes(target.append)
                    remainingBytes = chunk.remainingBytes
                    received += UInt64(chunk.blob.count)
                    ProgressPrinter.reportBytes("downloading", received, of: received &+ chunk.remainingBytes)
                    return true
                }
                guard remainingBytes == 0 else { throw saveError("unexpected EOF") }
                ProgressPrinter.report("verifying the snapshot")
                try target.finish()
            } catch let failure as CallError {
                throw saveError(failure.description)
            } catch let error as StorageError {
                throw saveError(error.commandMessage)
            }
            if target.isDoubtful { throw Backup.doubt(about: target.path) }
            invocation.console.line("Snapshot saved at \(path)")
        }

        private static func saveError(_ text: String) -> CommandError {
            CommandError(v3: text, status: CommandError.interrupted)
        }

        private static let sqliteMagic = Array("SQLite format 3\0".utf8)

        /// Writes the downloaded snapshot. An incomplete download never gets the final name.
        private final class SnapshotSink {
            private(set) var path: String
            private(set) var isDoubtful: Bool = false
            /// The first bytes, until there are enough to tell the format.
            private var buffered: [UInt8] = []
            private var backup: IncomingBackup?
            private var etcdSnapshot: StagedFile?

            init(_ path: String) { self.path = path }

            /// Chooses a name that no file has, because the one at `path` may have the writes that this snapshot lacks.
            func markDoubtful() {
                isDoubtful = true
                let requested: String = path
                var number: Int = 0
                while FileOperations.kind(path) != nil {
                    number += 1
                    path = "\(requested).doubtful-\(number)"
                }
            }

            func append(_ bytes: UnsafeRawBufferPointer) throws {
                guard backup == nil, etcdSnapshot == nil else { return try store(bytes) }
                buffered += bytes
                guard buffered.count > digestBytes else { return }
                try create()
                try buffered.withUnsafeBytes(store)
            }

            /// As in etcdctl, an existing file is replaced, but only once the new one is complete.
            private func create() throws {
                if buffered.starts(with: sqliteMagic) {
                    backup = try IncomingBackup(to: path, isReplacing: !isDoubtful)
                } else {
                    etcdSnapshot = try StagedFile(for: path, isReplacing: !isDoubtful)
                    try etcdSnapshot?.create()
                }
            }

            private func store(_ bytes: UnsafeRawBufferPointer) throws {
                try backup?.append(bytes)
                try etcdSnapshot?.append(bytes)
            }

            /// The download is about to replace what may be the last good snapshot.
            private func verifyDigest(of file: String) throws {
                var problem: String? = SnapshotDigest.isPresent(in: file) ? nil : "sha256 checksum not found"
                do { try SnapshotDigest.verify(file) } catch { problem = problem ?? "\(error)" }
                guard let problem else { return }
                throw saveError("\(problem); \(path) is unchanged, so try again")
            }

            func finish() throws {
                // An etclite backup has its own checksums. An etcd snapshot needs the digest to be restored.
                if let backup {
                    _ = try backup.finish(dropping: digestBytes)
                } else if let etcdSnapshot {
                    try etcdSnapshot.endAppending()
                    try verifyDigest(of: etcdSnapshot.path)
                    try etcdSnapshot.publish()
                } else {
                    throw saveError("the server sent only \(buffered.count) bytes, which is too short for a snapshot")
                }
            }
        }

        @Sendable static func status(_ invocation: Invocation) async throws {
            let path = try invocation.singleArgument("snapshot status requires exactly one argument")
            invocation.console.startProgress("verifying the snapshot")
            let snapshot = try SavedSnapshot(path)
            let unchecked = try snapshot.checkDigest()
            let found = try snapshot.status()
            for notice in snapshot.notices + unchecked { invocation.console.errorLine("note: \(notice)") }
            if found.nodes > 0 {
                invocation.console.errorLine(
                    "note: only v3 keys are counted; the number of v2 keys and directories in this backup is \(found.nodes)"
                )
            }
            let hash = found.hash
            let revision = found.revision
            let keys = found.keys
            let bytes = Int64(found.bytes)
            let row = [GoFormat.hex(UInt64(hash)), "\(revision)", "\(keys)", GoFormat.size(bytes)]
            try invocation.printer.print(
                simple: { $0.add(rows: [row]) },
                fields: {
                    $0.add(
                        "\"Hash\" : \(hash)", "\"Revision\" : \(revision)", "\"Keys\" : \(keys)", "\"Size\" : \(bytes)")
                },
                json: { "{\"hash\":\(hash),\"revision\":\(revision),\"totalKey\":\(keys),\"totalSize\":\(bytes)}" },
                table: { FramedTable.text(["hash", "revision", "total keys", "total size"], [row]) })
        }

        @Sendable static func restore(_ invocation: Invocation) async throws {
            let path = try invocation.singleArgument("snapshot restore requires exactly one argument")
            let flags = invocation.flags
            let name = flags.string("name")
            let members: RestoredMembership
            do throws(InitialCluster.InitialClusterError) {
                members = try RestoredMembership(
                    name: name,
                    initialCluster: flags.given.contains("initial-cluster") ? flags.string("initial-cluster") : nil,
                    advertised: flags.string("initial-advertise-peer-urls"))
            } catch { throw CommandError(v3: error.text) }
            let urls = members.peerURLs ?? []
            var plan = Restore(
                name: name, peerURLs: urls, otherMembers: members.otherMembers, bump: try flags.revisionBump())
            plan.token = flags.string("initial-cluster-token")
            plan.marksCompacted = flags.bool("mark-compacted")
            plan.walDirectory = flags.optionalString("wal-dir")
            plan.skipsDigest = flags.bool("skip-hash-check")
            plan.isMembershipExplicit = flags.given.contains("initial-cluster")
            let directory = flags.optionalString("data-dir") ?? name + ".etcd"
            let builder = try DirectoryBuilder(directory)
            invocation.console.startProgress("restoring the snapshot")
            let snapshot = try SavedSnapshot(path, scratchParent: builder.scratch)
            let report = try withExtendedLifetime(snapshot) {
                try plan.run(snapshot.path, with: builder)
            }
            for notice in snapshot.notices + report.notices { invocation.console.errorLine("note: \(notice)") }
            invocation.console.errorLine(
                "restored snapshot \(path), made at index \(report.backup.applied.index) of member \(report.backup.member), to \(directory)"
            )
            invocation.console.errorLine(
                "added member \(report.member.identity.member) [\(urls.joined(separator: " "))] to cluster \(report.member.identity.cluster)"
            )
            if snapshot.isDoubtful || report.isDoubtful { throw Backup.doubt(about: directory) }
        }
    }
}
