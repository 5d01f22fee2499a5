import EtcdClient
import EtcdProto
import FoundationEssentials
import GoCompat
import SwiftProtobuf

/// The `endpoint` commands, which query each endpoint separately.
extension V3 {
    enum EndpointCommands {
        private struct Health: Sendable {
            let endpoint: String
            let took: String
            /// Nil if the endpoint is healthy.
            let error: String?

            var json: String {
                let failure = error.map { ",\"error\":\(GoText.json($0))" } ?? ""
                return
                    "{\"endpoint\":\(GoText.json(endpoint)),\"health\":\(error == nil),\"took\":\(GoText.json(took))\(failure)}"
            }
        }

        @Sendable static func health(_ invocation: Invocation) async throws {
            let client = try await invocation.selectedEndpoints()
            var results: [Health] = []
            for endpoint in client.endpoints {
                let start = ContinuousClock.now
                var error: String?
                do {
                    // The key is arbitrary: any response, even "permission denied", shows that the member is healthy.
                    _ = try await client.at(endpoint).call(.range, .with { $0.key = Data("health".utf8) })
                } catch CallError.rejected(_, "etcdserver: permission denied") {
                } catch let failure as CallError {
                    error = failure.description
                }
                let took = GoFormat.duration(start.duration(to: .now))
                if error == nil { error = try await alarmError(client.at(endpoint)) }
                results.append(Health(endpoint: endpoint.text, took: took, error: error))
            }
            try printHealth(results, invocation)
            guard results.allSatisfy({ $0.error == nil }) else { throw CommandError(v3: "unhealthy cluster") }
        }

        /// Nil if the cluster has no alarm, or if this user may not know.
        private static func alarmError(_ client: Client) async throws -> String? {
            do {
                let alarms = try await client.call(.alarm).alarms
                return alarms.isEmpty
                    ? nil : "Active Alarm(s): " + alarms.map { MaintenanceCommands.name(of: $0.alarm) + " " }.joined()
            } catch CallError.rejected(_, "etcdserver: permission denied") {
                return nil
            } catch is CallError {
                return "Unable to fetch the alarm list"
            }
        }

        private static func printHealth(_ results: [Health], _ invocation: Invocation) throws {
            guard invocation.printer.format != .simple else {
                for result in results {
                    if let error = result.error {
                        invocation.console.errorLine(
                            "\(result.endpoint) is unhealthy: failed to commit proposal: \(error)")
                    } else {
                        invocation.console.line(
                            "\(result.endpoint) is healthy: successfully committed proposal: took = \(result.took)")
                    }
                }
                return
            }
            try invocation.printer.print(
                simple: { _ in },
                fields: { lines in
                    for result in results {
                        lines.add("\"Endpoint\" : \(GoFormat.quoted(result.endpoint))")
                        lines.add("\"Health\" : \(result.error == nil)")
                        lines.add("\"Took\" : \(result.took)")
                        lines.add("\"Error\" : \(result.error ?? "")")
                        lines.add("")
                    }
                },
                json: { "[" + results.map(\.json).joined(separator: ",") + "]" },
                table: {
                    FramedTable.text(
                        ["endpoint", "health", "took", "error"],
                        results.map { [$0.endpoint, "\($0.error == nil)", $0.took, $0.error ?? ""] })
                })
        }

        @Sendable static func status(_ invocation: Invocation) async throws {
            let (responses, failure) = try await callEachEndpoint(invocation, .status, subject: "status")
            let release = invocation.options.release
            let rows = responses.map { columns($0, $1, release).map(\.text) }
            try invocation.printer.print(
                simple: { $0.add(rows: rows) },
                fields: { lines in
                    for (endpoint, status) in responses {
                        invocation.printer.addFields(status.header, to: &lines)
                        lines.add("\"Version\" : \(GoFormat.quoted(status.version))")
                        lines.add("\"StorageVersion\" : \(GoFormat.quoted(status.storageVersion))")
                        lines.add("\"DBSize\" : \(status.dbSize)")
                        lines.add("\"DBSizeInUse\" : \(status.dbSizeInUse)")
                        lines.add("\"DBSizeQuota\" : \(status.dbSizeQuota)")
                        lines.add("\"Leader\" : \(status.leader)")
                        lines.add("\"IsLearner\" : \(status.isLearner)")
                        lines.add("\"RaftIndex\" : \(status.raftIndex)")
                        lines.add("\"RaftTerm\" : \(status.raftTerm)")
                        lines.add("\"RaftAppliedIndex\" : \(status.raftAppliedIndex)")
                        lines.add("\"Errors\" : [\(status.errors.joined(separator: " "))]")
                        lines.add("\"Endpoint\" : \(GoFormat.quoted(endpoint))")
                        lines.add("")
                    }
                },
                json: { json(responses.map { ($0, $1.goJSON) }, "Status") },
                table: { FramedTable.text(columns("", .init(), release).map(\.title), rows) })
            if failure != nil { throw CommandError(text: "", status: 1) }
        }

        private static func columns(_ endpoint: String, _ status: Etcdserverpb_StatusResponse, _ release: EtcdRelease)
            -> [(title: String, text: String)]
        {
            func new(_ columns: (String, String)...) -> [(String, String)] { release.hasNewColumns ? columns : [] }
            let id = status.header.memberID
            let used = status.dbSize > 0 ? Double(status.dbSizeInUse) * 100 / Double(status.dbSize) : 100
            var columns = [("endpoint", endpoint), ("ID", GoFormat.hex(id)), ("version", status.version)]
            columns += new(("storage version", status.storageVersion)) + [("db size", GoFormat.size(status.dbSize))]
            columns += new(
                ("in use", GoFormat.size(status.dbSizeInUse)),
                ("percentage not in use", "\(100 - Int(min(max(used, 0), 100)))%"),
                ("quota", GoFormat.size(status.dbSizeQuota)))
            columns += [
                ("is leader", "\(status.leader == id)"), ("is learner", "\(status.isLearner)"),
                ("raft term", "\(status.raftTerm)"),
                ("raft index", "\(status.raftIndex)"), ("raft applied index", "\(status.raftAppliedIndex)"),
                ("errors", status.errors.joined(separator: ", ")),
            ]
            let downgrade = status.downgradeInfo
            return columns
                + new(
                    ("downgrade target version", downgrade.targetVersion), ("downgrade enabled", "\(downgrade.enabled)")
                )
        }

        @Sendable static func hash(_ invocation: Invocation) async throws {
            let (responses, failure) = try await callEachEndpoint(
                invocation, .hashKV, .with { $0.revision = invocation.flags.int("rev") }, subject: "hash")
            let header = ["endpoint", "hash"] + (invocation.options.release.hasNewColumns ? ["hash revision"] : [])
            let rows = responses.map { Array([$0, "\($1.hash)", "\($1.hashRevision)"].prefix(header.count)) }
            try invocation.printer.print(
                simple: { $0.add(rows: rows) },
                fields: { lines in
                    for (endpoint, response) in responses {
                        invocation.printer.addFields(response.header, to: &lines)
                        lines.add("\"Endpoint\" : \(GoFormat.quoted(endpoint))")
                        lines.add("\"Hash\" : \(response.hash)")
                        lines.add("\"HashRevision\" : \(response.hashRevision)")
                        lines.add("")
                    }
                },
                json: { json(responses.map { ($0, $1.goJSON) }, "HashKV") },
                table: { FramedTable.text(header, rows) })
            if let failure { throw CommandError(v3: failure.description) }
        }

        /// - Returns: The responses of the endpoints that succeeded, and the last error.
        private static func callEachEndpoint<Request, Response>(
            _ invocation: Invocation, _ method: RPC<Request, Response>, _ request: Request = Request(), subject: String
        ) async throws -> ([(String, Response)], CallError?) {
            let client = try await invocation.selectedEndpoints()
            var responses: [(String, Response)] = []
            var lastError: CallError?
            for endpoint in client.endpoints {
                do {
                    responses.append((endpoint.text, try await client.at(endpoint).call(method, request)))
                } catch let failure as CallError {
                    lastError = failure
                    invocation.console.errorLine(
                        "Failed to get the \(subject) of endpoint \(endpoint.text) (\(failure))")
                }
            }
            return (responses, lastError)
        }

        private static func json(_ responses: [(endpoint: String, json: String)], _ name: String) -> String {
            "[" + responses.map { "{\"Endpoint\":\(GoText.json($0)),\"\(name)\":\($1)}" }.joined(separator: ",")
                + "]"
        }
    }
}

extension V3.Invocation {
    /// Returns a client for the configured endpoints or, with `--cluster`, for those that the members publish.
    func selectedEndpoints() async throws -> V3.Client {
        let client = try await connect()
        guard flags.bool("cluster") else { return client }
        do {
            let urls = try await client.call(.memberList).members.flatMap(\.clientUrls)
            return client.using(try urls.map { try Self.endpoint($0, scheme: options.tls.scheme) })
        } catch let failure as V3.CallError {
            throw CommandError(v3: "failed to fetch endpoints from etcd cluster member list: \(failure)")
        }
    }
}
