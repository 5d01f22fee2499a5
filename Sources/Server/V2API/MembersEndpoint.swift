import APICommon
import GoCompat
import HTTPTransport
import NIOCore
import ReplicaCore
import ReplicaRuntime

/// Serves `/v2/members`: lists, adds, updates and removes members.
package final class MembersEndpoint {
    private let replica: any ReplicaBackend
    private let clusterID: ClusterIDField

    package init(replica: any ReplicaBackend, clusterID: ClusterIDField) {
        self.replica = replica
        self.clusterID = clusterID
    }

    /// - Parameter name: The rest of the path after `/v2/members/`; empty for the collection.
    package func respond(to request: HTTPRequest, name: [UInt8], on exchange: HTTPExchange) {
        let clusterFields = clusterID.fields(for: replica.status.clusterID)
        switch request.verb {
        case .get: list(name, clusterFields, on: exchange)
        case .post: add(request, clusterFields, on: exchange)
        case .put where !name.isEmpty, .delete where !name.isEmpty: change(request, name, clusterFields, on: exchange)
        case .put, .delete, .head, .options, .other:
            HTTPResponses.methodNotAllowed(exchange, allowed: nil, clusterID: clusterFields)
        }
    }

    private func list(_ name: [UInt8], _ clusterFields: HTTPFieldList, on exchange: HTTPExchange) {
        var body = ByteBuffer()
        if name.isEmpty {
            body.writeJSONArray(replica.members.sorted { $0.id < $1.id }, after: "{\"members\":") { $0.writeMember($1) }
            body.writeStaticString("}\n")
            return HTTPResponses.json(exchange, .ok, body, clusterID: clusterFields)
        }
        guard name.span.equals("leader") else {
            return HTTPResponses.message(exchange, .notFound, "Not found", clusterID: clusterFields)
        }
        let leader = replica.status.leader
        guard leader != 0, let member = replica.members.first(where: { $0.id == leader }) else {
            return HTTPResponses.message(exchange, .serviceUnavailable, "During election", clusterID: clusterFields)
        }
        body.writeMember(member)
        body.writeStaticString("\n")
        HTTPResponses.json(exchange, .ok, body, clusterID: clusterFields)
    }

    private func add(_ request: HTTPRequest, _ clusterFields: HTTPFieldList, on exchange: HTTPExchange) {
        do throws(RequestError) {
            let body = try Self.body(of: request)
            let urls = try Self.peerURLs(in: body)
            // `starting` is an etclite extension, set by a member that adds itself when it joins with `-peers`.
            replica.change(.add(peerURLs: urls, isStarting: body["starting"] == .bool(true))) {
                Self.sendResponse(with: $0, clusterFields, on: exchange)
            }
        } catch {
            HTTPResponses.message(exchange, error.status, error.message, clusterID: clusterFields)
        }
    }

    private func change(
        _ request: HTTPRequest, _ name: [UInt8], _ clusterFields: HTTPFieldList, on exchange: HTTPExchange
    ) {
        do throws(RequestError) {
            guard let id = Self.id(name) else { throw .noSuchMember(name) }
            // Normalize the ID: the path may have had leading zeros.
            let name = Array(String(id, radix: 16).utf8)
            let isUpdate = request.verb == .put
            let urls = isUpdate ? try Self.peerURLs(in: Self.body(of: request)) : []
            // 0 is never a member ID.
            guard id != 0 else { throw .noSuchMember(name) }
            replica.change(isUpdate ? .update(id, peerURLs: urls) : .remove(id)) {
                Self.sendResponse(with: $0, for: name, isUpdate: isUpdate, clusterFields, on: exchange)
            }
        } catch {
            HTTPResponses.message(exchange, error.status, error.message, clusterID: clusterFields)
        }
    }

    private static func sendResponse(
        with result: MemberChangeResult, for name: [UInt8] = [], isUpdate: Bool = false, _ clusterFields: HTTPFieldList,
        on exchange: HTTPExchange
    ) {
        guard exchange.isOpen else { return }
        func reject(_ status: HTTPStatus, _ text: [UInt8]) {
            HTTPResponses.message(exchange, status, text, clusterID: clusterFields)
        }
        switch result {
        case .done(let member?):
            var body = ByteBuffer()
            body.writeMember(member)
            body.writeStaticString("\n")
            HTTPResponses.json(exchange, .created, body, clusterID: clusterFields)
        case .done: exchange.respond(.noContent, nil, fields: clusterFields)
        case .idExists: reject(.conflict, Array("membership: ID exists".utf8))
        case .urlExists: reject(.conflict, Array("membership: peerURL exists".utf8))
        case .unknown: reject(.notFound, Array("No such member: ".utf8) + name)
        case .removed where isUpdate: reject(.internalServerError, Array("membership: ID removed".utf8))
        case .removed: reject(.gone, Array("Member permanently removed: ".utf8) + name)
        case .rejected(let text): reject(.internalServerError, Array(text.utf8))
        case .unavailable(let reason): reject(.internalServerError, V2Error(reason).cause)
        }
    }

    /// Hexadecimal, up to 64 bits.
    private static func id(_ name: [UInt8]) -> UInt64? {
        guard !name.isEmpty, name.allSatisfy({ Hex.value($0) != nil }) else { return nil }
        return UInt64(String(decoding: name, as: UTF8.self), radix: 16)
    }

    /// Parses the body, which must be an object or null.
    private static func body(of request: HTTPRequest) throws(RequestError) -> JSONValue {
        let type = request.bytes(of: .contentType) ?? []
        guard MediaType.isJSON(type) else {
            let message = Array("Bad Content-Type ".utf8) + type + Array(", accept application/json".utf8)
            throw RequestError(status: .unsupportedMediaType, message: message)
        }
        if case .tooLarge = request.bodyState { throw .badRequest("request body too large") }
        do throws(JSONValue.Malformed) {
            let value = try JSONValue.parse(request.body.readableBytesUInt8Span.array)
            switch value {
            case .object, .null: return value
            case .bool, .number, .string, .array:
                throw JSONValue.Malformed(message: "json: cannot unmarshal \(value.kind) into an object with peerURLs")
            }
        } catch {
            throw .badRequest(error.message)
        }
    }

    private static func peerURLs(in body: JSONValue) throws(RequestError) -> [String] {
        let urls: [JSONValue]
        switch body["peerURLs"] {
        case .none, .some(.null): urls = []
        case .some(.array(let values)): urls = values
        case .some(let value):
            throw .badRequest("json: cannot unmarshal \(value.kind) into Go struct field .peerURLs of type []string")
        }
        if urls.isEmpty { throw .badRequest("no valid URLs given") }
        if urls.count > MemberURL.maxPeerURLs {
            throw .badRequest("more than \(MemberURL.maxPeerURLs) URLs given")
        }
        var texts: [String] = []
        for url in urls {
            guard case .string(let bytes) = url else {
                throw .badRequest("json: cannot unmarshal \(url.kind) into Go struct field .peerURLs of type string")
            }
            let text = Blanks.trimmed(String(decoding: bytes, as: UTF8.self))
            if let reason = MemberURL.validationError(ofPeerURL: text) { throw .badRequest(reason) }
            texts.append(text)
        }
        return texts
    }

    private struct RequestError: Error {
        let status: HTTPStatus
        let message: [UInt8]

        static func noSuchMember(_ name: [UInt8]) -> Self {
            Self(status: .notFound, message: Array("No such member: ".utf8) + name)
        }
        static func badRequest(_ text: String) -> Self { Self(status: .badRequest, message: Array(text.utf8)) }
    }
}

extension ByteBuffer {
    mutating func writeMember(_ member: MemberRecord) {
        writeJSONString(String(member.id, radix: 16), after: "{\"id\":")
        writeJSONString(member.name, after: ",\"name\":")
        writeStrings(member.peerURLs, after: ",\"peerURLs\":")
        writeStrings(member.clientURLs, after: ",\"clientURLs\":")
        writeStaticString("}")
    }

    package mutating func writeStrings(_ texts: [String], after prefix: StaticString) {
        writeJSONArray(texts, after: prefix) { $0.writeJSONString($1) }
    }
}
