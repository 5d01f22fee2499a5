import Discovery
import EtcdFiles
import Foundation
import Recovery

/// `snapshot`: of etclite it is a backup, one SQLite file; of etcd its own file (v3.md §6).
extension V3 {
    enum SnapshotCommands {
        /// What the server sends behind the file: its SHA-256.
        private static let digestBytes = 32

        @Sendable static func save(_ invocation: Invocation) async throws {
            guard invocation.arguments.count == 1 else { throw AccessCommands.wrong("snapshot save expects one argument") }
            let path = invocation.arguments[0]
            let gateway = try await invocation.connect()
            guard gateway.endpoints.count == 1 else {
                throw CommandFailure(
                    v3: "snapshot must be requested to one selected node, not multiple [\(gateway.endpoints.map(\.text).joined(separator: " "))]",
                    status: CommandFailure.interrupted)
            }
            let options = invocation.options
            do {
                let target = Target(path)
                var rest: UInt64?
                try await gateway.stream(.snapshot, [[:]], timeout: options.hasCommandTimeout ? options.commandTimeout : nil) { part in
                    try target.append(part.bytes("blob"))
                    rest = part.unsigned("remaining_bytes")
                    return true
                }
                guard rest == 0 else { throw CommandFailure(v3: "unexpected EOF", status: CommandFailure.interrupted) }
                try target.finish()
            } catch let failure as CallFailure {
                throw CommandFailure(v3: failure.description, status: CommandFailure.interrupted)
            } catch let error as RecoveryError {
                throw CommandFailure(v3: error.description, status: CommandFailure.interrupted)
            }
            invocation.console.line("Snapshot saved at \(path)")
        }

        private static let sqlite = Array("SQLite format 3\0".utf8)

        /// The file in the making. What has not come whole gets no name.
        private final class Target {
            private let path: String
            /// Not yet written: the end may be the digest.
            private var held: [UInt8] = []
            private var backup: IncomingBackup?
            private var file: FileHandle?

            init(_ path: String) { self.path = path }

            deinit {
                guard file != nil else { return }
                try? FileManager.default.removeItem(atPath: path + ".part")
            }

            func append(_ bytes: [UInt8]) throws {
                held += bytes
                guard held.count > digestBytes else { return }
                if backup == nil, file == nil { try open() }
                let ready = held.count - digestBytes
                try write(Array(held[..<ready]))
                held.removeFirst(ready)
            }

            private func open() throws {
                if held.starts(with: sqlite) {
                    // The name of an older one is taken over, as etcdctl does, and not before there is another.
                    backup = try IncomingBackup(to: path, isReplacing: true)
                } else {
                    guard FileManager.default.createFile(atPath: path + ".part", contents: nil, attributes: [.posixPermissions: 0o600]),
                        let handle = FileHandle(forWritingAtPath: path + ".part")
                    else {
                        throw CommandFailure(v3: "could not open \(path).part (\(String(cString: strerror(errno)).lowercased()))", status: CommandFailure.interrupted)
                    }
                    file = handle
                }
            }

            private func write(_ bytes: [UInt8]) throws {
                if let backup { try backup.append(bytes) } else { try file?.write(contentsOf: bytes) }
            }

            func finish() throws {
                // A backup proves itself; etcd's restoration wants the digest.
                if let backup {
                    _ = try backup.finish()
                } else if let file {
                    try write(held)
                    try file.synchronize()
                    try file.close()
                    guard rename(path + ".part", path) == 0 else {
                        throw CommandFailure(v3: "could not rename \(path).part to \(path) (\(String(cString: strerror(errno)).lowercased()))", status: CommandFailure.interrupted)
                    }
                    self.file = nil
                }
            }
        }

        @Sendable static func status(_ invocation: Invocation) async throws {
            guard invocation.arguments.count == 1 else { throw AccessCommands.wrong("snapshot status requires exactly one argument") }
            let (hash, revision, keys, bytes) = try summary(of: invocation.arguments[0])
            let row = [GoFormat.hex(UInt64(hash)), "\(revision)", "\(keys)", GoFormat.size(bytes)]
            try invocation.printer.print(
                Printer.Forms(
                    simple: { Lines([row]) },
                    fields: { Lines("\"Hash\" : \(hash)", "\"Revision\" : \(revision)", "\"Keys\" : \(keys)", "\"Size\" : \(bytes)") },
                    json: { "{\"hash\":\(hash),\"revision\":\(revision),\"totalKey\":\(keys),\"totalSize\":\(bytes)}" },
                    table: { FramedTable.text(["hash", "revision", "total keys", "total size"], [row]) }))
        }

        private static func summary(of path: String) throws(CommandFailure) -> (hash: UInt32, revision: Int64, keys: Int, bytes: Int64) {
            guard SnapshotSummary.isFor(path) else {
                let (manifest, revision) = try recovering { () throws(RecoveryError) in try Backup.look(at: path) }
                let bytes = (try? FileManager.default.attributesOfItem(atPath: path)[.size] as? Int64) ?? 0
                return (UInt32(manifest.stateHash.prefix(8), radix: 16) ?? 0, revision, manifest.keys, bytes)
            }
            do throws(EtcdFilesError) {
                let found = try SnapshotSummary(path)
                return (found.hash, found.revision, found.pairs, Int64(found.bytes))
            } catch {
                throw CommandFailure(v3: error.description)
            }
        }

        @Sendable static func restore(_ invocation: Invocation) async throws {
            guard invocation.arguments.count == 1 else { throw AccessCommands.wrong("snapshot restore requires exactly one argument") }
            let flags = invocation.flags
            guard flags.string("wal-dir").isEmpty else {
                throw CommandFailure(v3: "--wal-dir: the log lies in the data directory here; leave the flag out")
            }
            let name = flags.string("name")
            let urls = flags.string("initial-advertise-peer-urls").split(separator: ",").map(String.init)
            let others = flags.given.contains("initial-cluster") ? try others(in: flags.string("initial-cluster"), than: name, flags.string("initial-advertise-peer-urls")) : [:]
            guard let skipped = UInt64(flags.string("bump-revision")) else {
                throw CommandFailure(v3: "--bump-revision: \(flags.string("bump-revision")) is no number of revisions")
            }
            var restoration = Restore(name: name, peerURLs: urls, others: others, token: flags.string("initial-cluster-token"), indexesSkipped: skipped)
            restoration.skipsDigest = flags.bool("skip-hash-check")
            restoration.isMembershipExplicit = flags.given.contains("initial-cluster")
            let directory = flags.string("data-dir").isEmpty ? name + ".etcd" : flags.string("data-dir")
            let path = invocation.arguments[0]
            let report = try recovering { () throws(RecoveryError) in try restoration.run(path, into: directory) }
            for notice in report.notices { invocation.console.errorLine("note: \(notice)") }
            invocation.console.errorLine(
                "restored snapshot \(path), made at index \(report.backup.applied.index) of member \(report.backup.member), to \(directory)")
            invocation.console.errorLine("added member \(report.identity.member) [\(urls.joined(separator: " "))] to cluster \(report.identity.cluster)")
        }

        /// The members that `--initial-cluster` names besides this one, after the checks that a start makes. A URL that nobody can reach would show only
        /// when no member finds another.
        private static func others(in text: String, than name: String, _ urls: String) throws(CommandFailure) -> [String: [String]] {
            do {
                let cluster = try InitialCluster(parsing: text)
                try cluster.verify(name: name, advertised: EndpointURL.list(urls)) { _ in nil }
                let others = cluster.members.filter { $0.name != name }.map { ($0.name, $0.peerURLs.map(\.text)) }
                return Dictionary(others) { first, _ in first }
            } catch let problem as InitialCluster.Problem {
                throw CommandFailure(v3: problem.text)
            } catch {
                throw CommandFailure(v3: "--initial-advertise-peer-urls: \(error)")
            }
        }

        private static func recovering<Value>(_ body: () throws(RecoveryError) -> Value) throws(CommandFailure) -> Value {
            do throws(RecoveryError) {
                return try body()
            } catch {
                throw CommandFailure(v3: error.description)
            }
        }
    }
}
