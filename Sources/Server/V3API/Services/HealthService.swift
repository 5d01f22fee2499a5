import APICommon
import EtcdProto
import NIOCore

/// `grpc.health.v1.Health`. Any member that can respond reports SERVING; use `/readyz` or a read to check for a leader.
enum HealthService {
    static func check(_ request: Grpc_Health_V1_HealthCheckRequest, _ caller: Caller, _ completion: UnaryCompletion) {
        guard request.service.isEmpty else { return completion(.failure(V3Error(.notFound, "unknown service"))) }
        completion(.success(state(isKnown: true)))
    }

    fileprivate static func state(isKnown: Bool) -> ByteBuffer {
        var message = Grpc_Health_V1_HealthCheckResponse()
        message.status = isKnown ? .serving : .serviceUnknown
        return message.encoded
    }
}

/// `Health.Watch`: sends the status once, since it cannot change while the stream is open.
final class HealthWatchCall: RequestStream {
    private let responseStream: any ResponseStream
    private var hasRequest = false

    init(_ responseStream: any ResponseStream) { self.responseStream = responseStream }

    func inputEnded() { if !hasRequest { responseStream.finish(.noRequest) } }

    func receive(_ message: ByteBuffer) {
        hasRequest = true
        do throws(V3Error) {
            responseStream.send(
                HealthService.state(isKnown: try Grpc_Health_V1_HealthCheckRequest(decoding: message).service.isEmpty))
            responseStream.flush()
        } catch {
            responseStream.finish(error)
        }
    }
}
