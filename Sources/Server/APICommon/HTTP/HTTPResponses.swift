import HTTPTransport
import NIOCore

/// The HTTP responses that all routes share, in etcd's format.
package enum HTTPResponses {
    static let notFoundBody = ByteBuffer(string: "404 page not found\n")
    static let methodBody = ByteBuffer(string: "Method Not Allowed\n")
    static let badRequestBody = ByteBuffer(string: "400 Bad Request")
    /// The field that keeps a browser from guessing another content type.
    package static let noSniff: HTTPFieldList = [("X-Content-Type-Options", "nosniff")]

    package static func notFound(_ exchange: HTTPExchange) {
        exchange.respond(.notFound, .text, body: notFoundBody, fields: noSniff)
    }

    /// - Parameter allowed: Nil where etcd sends no `Allow` header.
    package static func methodNotAllowed(
        _ exchange: HTTPExchange, allowed: StaticString?, clusterID: HTTPFieldList = []
    ) {
        let allow: HTTPFieldList = allowed.map { [("Allow", "\($0)")] } ?? []
        exchange.respond(.methodNotAllowed, .text, body: methodBody, fields: allow + clusterID + noSniff)
    }

    package static func badRequest(_ exchange: HTTPExchange) {
        exchange.respondAndClose(.badRequest, .text, body: badRequestBody)
    }

    /// As in etcd, only GET gets a body, and only GET and HEAD get a content type.
    package static func redirect(_ exchange: HTTPExchange, verb: HTTPVerb, to location: [UInt8]) {
        var body = ByteBuffer()
        if verb == .get || verb == .head {
            body.writeStaticString("<a href=\"")
            for byte in location {
                switch byte {
                case UInt8(ascii: "&"): body.writeStaticString("&amp;")
                case UInt8(ascii: "<"): body.writeStaticString("&lt;")
                case UInt8(ascii: ">"): body.writeStaticString("&gt;")
                case UInt8(ascii: "\""): body.writeStaticString("&#34;")
                case UInt8(ascii: "'"): body.writeStaticString("&#39;")
                default: body.writeInteger(byte)
                }
            }
            body.writeStaticString("\">Moved Permanently</a>.\n\n")
        }
        // No header injection: the path is escaped, and a request target contains no spaces or control characters.
        let fields = [("Location", String(decoding: location, as: UTF8.self))]
        exchange.respond(.movedPermanently, verb == .get || verb == .head ? .html : nil, body: body, fields: fields)
    }

    /// Rejects a `Host` that is not on the whitelist, which may indicate a DNS rebinding attack.
    package static func unknownHost(_ exchange: HTTPExchange, host: [UInt8]) {
        var body = ByteBuffer()
        body.writeStaticString("\netcd received your request, but the Host header was unrecognized.\n\n")
        body.writeStaticString("To fix this, choose one of the following options:\n")
        body.writeStaticString("- Enable TLS, then any HTTPS request will be allowed.\n")
        body.writeStaticString("- Add the hostname you want to use to the whitelist in settings.\n")
        body.writeStaticString("  - e.g. etcd --host-whitelist \"")
        body.writeBytes(host.filter { $0 > 0x20 && $0 < 0x7f && $0 != UInt8(ascii: "\"") })
        body.writeStaticString("\"\n\nThis requirement has been added to help prevent \"DNS Rebinding\" attacks ")
        body.writeStaticString("(CVE-2018-5702).\n\n")
        exchange.respond(.misdirectedRequest, .text, body: body, fields: noSniff)
    }

    /// As in etcd, this response has no cluster ID header.
    package static func insufficientCredentials(_ exchange: HTTPExchange) {
        message(exchange, .unauthorized, "Insufficient credentials")
    }

    package static func json(
        _ exchange: HTTPExchange, _ status: HTTPStatus, _ body: ByteBuffer, clusterID: HTTPFieldList = []
    ) {
        exchange.respond(status, .json, body: body, fields: clusterID)
    }

    /// Sends `{"message":"..."}` without a newline, the error format of `/v2/members` and other endpoints.
    package static func message(
        _ exchange: HTTPExchange, _ status: HTTPStatus, _ text: [UInt8], clusterID: HTTPFieldList = []
    ) {
        var body = ByteBuffer()
        body.writeJSONString(text, after: "{\"message\":")
        body.writeStaticString("}")
        json(exchange, status, body, clusterID: clusterID)
    }

    package static func message(
        _ exchange: HTTPExchange, _ status: HTTPStatus, _ text: String, clusterID: HTTPFieldList = []
    ) {
        message(exchange, status, Array(text.utf8), clusterID: clusterID)
    }
}
