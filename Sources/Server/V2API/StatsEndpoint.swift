import APICommon
import GoCompat
import HTTPTransport
import NIOCore
import ReplicaRuntime

/// Serves `/v2/stats/...`. Each response is one line of JSON without a newline. The caller refreshes the statistics.
package final class StatsEndpoint {
    private let replica: any ReplicaBackend

    package init(replica: any ReplicaBackend) { self.replica = replica }

    package func respondWithSelfStats(on exchange: HTTPExchange) {
        let status = replica.status
        var body = ByteBuffer()
        body.writeJSONString(status.name, after: "{\"name\":")
        body.writeJSONString(String(status.memberID, radix: 16), after: ",\"id\":")
        body.writeJSONString(status.isLeader ? "StateLeader" : "StateFollower", after: ",\"state\":")
        body.writeStaticString(",\"startTime\":\"")
        body.writeTime(status.startTime)
        body.writeJSONString(String(status.leader, radix: 16), after: "\",\"leaderInfo\":{\"leader\":")
        let uptime = GoFormat.duration(.nanoseconds(status.leader == 0 ? 0 : max(0, status.now - status.leaderSince)))
        body.writeString(",\"uptime\":\"\(uptime)\",\"startTime\":\"")
        body.writeTime(status.leaderSince)
        let appends = replica.appendCounts
        body.writeString("\"},\"recvAppendRequestCnt\":\(appends.received),\"sendAppendRequestCnt\":\(appends.sent)}")
        exchange.respond(.ok, .json, body: body)
    }

    package func respondWithLeaderStats(on exchange: HTTPExchange) {
        let status = replica.status
        guard status.isLeader, let followers = replica.followers else {
            return HTTPResponses.message(exchange, .forbidden, "not current leader")
        }
        var body = ByteBuffer(string: "{\"leader\":\"\(String(status.memberID, radix: 16))\",\"followers\":{")
        for (position, follower) in followers.enumerated() {
            body.writeJSONString(String(follower.id, radix: 16), after: position > 0 ? "," : "")
            let latency = [
                ("current", follower.current), ("average", follower.average), ("standardDeviation", follower.deviation),
                ("minimum", follower.minimum), ("maximum", follower.maximum),
            ]
            body.writeString(":{\"latency\":{" + latency.map { "\"\($0)\":\($1)" }.joined(separator: ",") + "}")
            body.writeString(",\"counts\":{\"fail\":\(follower.failures),\"success\":\(follower.successes)}}")
        }
        body.writeStaticString("}}")
        exchange.respond(.ok, .json, body: body)
    }

    package func respondWithStoreStats(on exchange: HTTPExchange) {
        let statistics = replica.storeStatistics
        let actions: KeyValuePairs = [
            "gets": statistics.gets,
            "sets": statistics.sets,
            "delete": statistics.deletes,
            "update": statistics.updates,
            "create": statistics.creates,
            "compareAndSwap": statistics.compareAndSwaps,
            "compareAndDelete": statistics.compareAndDeletes,
        ]
        var body = ByteBuffer(string: "{")
        for (name, counts) in actions {
            body.writeString("\"\(name)Success\":\(counts.success),\"\(name)Fail\":\(counts.fail),")
        }
        body.writeString("\"expireCount\":\(statistics.expires),\"watchers\":\(statistics.watchers)}")
        exchange.respond(.ok, .json, body: body)
    }
}
