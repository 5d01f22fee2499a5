import APICommon
import GoCompat
import HTTPTransport
import NIOCore
import ReplicaCore

/// Serves `/debug/vars` and `/config/local/log`.
struct DebugEndpoint {
    let configuration: ClientAPIConfiguration

    func respondWithVariables(of status: ReplicaStatus, on exchange: HTTPExchange) {
        let process = ProcessMetrics()
        var body = ByteBuffer()
        // Without the arguments, which may hold passwords and tokens.
        body.writeStaticString("{\n\"cmdline\": [\"etclite\"]")
        body.writeString(",\n\"file_descriptor_limit\": \(process.descriptorLimit)")
        body.writeString(",\n\"memstats\": {\"Sys\":\(process.virtualBytes),\"HeapInuse\":\(process.residentBytes)}")
        let state = status.isLeader ? "StateLeader" : "StateFollower"
        body.writeString(
            ",\n\"raft.status\": {\"id\":\"\(String(status.memberID, radix: 16))\",\"term\":\(status.term)")
        body.writeString(",\"commit\":\(status.commitIndex),\"lead\":\"\(String(status.leader, radix: 16))\"")
        body.writeString(",\"raftState\":\"\(state)\",\"applied\":\(status.appliedIndex)}\n}\n")
        exchange.respond(.ok, .json, body: body)
    }

    /// Expects a body such as `{"Level":"DEBUG"}`.
    func setLogLevel(_ request: HTTPRequest, on exchange: HTTPExchange) {
        guard request.bodyState != .tooLarge, let json = try? JSONValue.parse(request.body.readableBytesUInt8Span.array)
        else { return HTTPResponses.message(exchange, .badRequest, "Invalid json body") }
        var level = ""
        if case .some(.string(let name)) = json["Level"] { level = String(escapingNonASCII: name) }
        if configuration.setLogLevel(level.uppercased()) {
            exchange.respond(.noContent, nil)
        } else {
            HTTPResponses.message(exchange, .badRequest, "Invalid log level \(level)")
        }
    }
}
