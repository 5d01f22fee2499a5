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
        body.writeStaticString("{\"name\":")
        body.writeJSONString(status.name)
        body.writeStaticString(",\"id\":\"")
        body.writeHexadecimal(status.memberID)
        body.writeStaticString(status.isLeader ? "\",\"state\":\"StateLeader" : "\",\"state\":\"StateFollower")
        body.writeStaticString("\",\"startTime\":\"")
        body.writeTime(status.startTime)
        body.writeStaticString("\",\"leaderInfo\":{\"leader\":\"")
        body.writeHexadecimal(status.leader)
        body.writeStaticString("\",\"uptime\":\"")
        body.writeString(GoFormat.duration(.nanoseconds(status.leader == 0 ? 0 : max(0, status.now - status.leaderSince))))
        body.writeStaticString("\",\"startTime\":\"")
        body.writeTime(status.leaderSince)
        let appends = replica.appendCounts
        body.writeStaticString("\"},\"recvAppendRequestCnt\":")
        body.writeDecimal(appends.received)
        body.writeStaticString(",\"sendAppendRequestCnt\":")
        body.writeDecimal(appends.sent)
        body.writeStaticString("}")
        exchange.respond(.ok, .json, body: body)
    }

    package func respondWithLeaderStats(on exchange: HTTPExchange) {
        let status = replica.status
        guard status.isLeader, let followers = replica.followers else {
            return HTTPResponses.message(exchange, .forbidden, "not current leader")
        }
        var body = ByteBuffer()
        body.writeStaticString("{\"leader\":\"")
        body.writeHexadecimal(status.memberID)
        body.writeStaticString("\",\"followers\":{")
        for (position, follower) in followers.enumerated() {
            if position > 0 { body.writeStaticString(",") }
            body.writeStaticString("\"")
            body.writeHexadecimal(follower.id)
            let latency = [
                ("current", follower.current), ("average", follower.average), ("standardDeviation", follower.deviation),
                ("minimum", follower.minimum), ("maximum", follower.maximum),
            ]
            body.writeString("\":{\"latency\":{" + latency.map { "\"\($0)\":\($1)" }.joined(separator: ",") + "}")
            body.writeString(",\"counts\":{\"fail\":\(follower.failures),\"success\":\(follower.successes)}}")
        }
        body.writeStaticString("}}")
        exchange.respond(.ok, .json, body: body)
    }

    package func respondWithStoreStats(on exchange: HTTPExchange) {
        let statistics = replica.storeStatistics
        var body = ByteBuffer()
        func add(_ name: StaticString, _ number: UInt64, isFirst: Bool = false) {
            body.writeStaticString(isFirst ? "{\"" : ",\"")
            body.writeStaticString(name)
            body.writeStaticString("\":")
            body.writeDecimal(number)
        }
        add("getsSuccess", statistics.gets.success, isFirst: true)
        add("getsFail", statistics.gets.fail)
        add("setsSuccess", statistics.sets.success)
        add("setsFail", statistics.sets.fail)
        add("deleteSuccess", statistics.deletes.success)
        add("deleteFail", statistics.deletes.fail)
        add("updateSuccess", statistics.updates.success)
        add("updateFail", statistics.updates.fail)
        add("createSuccess", statistics.creates.success)
        add("createFail", statistics.creates.fail)
        add("compareAndSwapSuccess", statistics.compareAndSwaps.success)
        add("compareAndSwapFail", statistics.compareAndSwaps.fail)
        add("compareAndDeleteSuccess", statistics.compareAndDeletes.success)
        add("compareAndDeleteFail", statistics.compareAndDeletes.fail)
        add("expireCount", statistics.expires)
        add("watchers", statistics.watchers)
        body.writeStaticString("}")
        exchange.respond(.ok, .json, body: body)
    }
}
