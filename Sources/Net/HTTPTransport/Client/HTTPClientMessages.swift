/// A request with its deadlines. Its body is in memory.
package struct HTTPClientRequest: Sendable {
    package var method: String
    package var url: HTTPURL
    /// `Host`, `Content-Length` and `Connection` are added by the client.
    package var headers: HTTPClientHeaders
    /// Nil sends no `Content-Length` at all; an empty array sends 0.
    package var body: [UInt8]?
    package var deadlines: HTTPClientDeadlines

    package init(
        method: String, url: HTTPURL, headers: HTTPClientHeaders = HTTPClientHeaders(), body: [UInt8]? = nil,
        deadlines: HTTPClientDeadlines = HTTPClientDeadlines()
    ) {
        self.method = method
        self.url = url
        self.headers = headers
        self.body = body
        self.deadlines = deadlines
    }
}

/// The timeouts of a request, each measured from its start.
package struct HTTPClientDeadlines: Equatable, Sendable {
    /// Limits the time until the connection is established, including name resolution.
    package var connect: Duration
    /// Limits the time until the response head arrives; nil means no limit.
    package var head: Duration?
    /// Limits the time until the response is complete; nil means no limit.
    package var total: Duration?

    package init(connect: Duration = .seconds(30), head: Duration? = nil, total: Duration? = nil) {
        self.connect = connect
        self.head = head
        self.total = total
    }
}

/// Header fields in message order. Names are case-insensitive.
package struct HTTPClientHeaders: Sendable, ExpressibleByDictionaryLiteral {
    package private(set) var fields: [(name: String, value: String)]

    package init(fields: [(name: String, value: String)] = []) { self.fields = fields }

    package init(dictionaryLiteral elements: (String, String)...) { fields = elements }

    package mutating func append(_ name: String, _ value: String) {
        fields.append((name: name, value: value))
    }

    /// The value of the first field with that name.
    package subscript(name: String) -> String? {
        let lowercasedName = name.lowercased()
        return fields.first { $0.name.lowercased() == lowercasedName }?.value
    }
}

/// The status line and header fields of a response.
package struct HTTPClientResponseHead: Sendable {
    package let status: Int
    package let reason: String
    package let headers: HTTPClientHeaders
}

/// A response with its whole body.
package struct HTTPClientResponse: Sendable {
    package let status: Int
    package let headers: HTTPClientHeaders
    package let body: [UInt8]
}
