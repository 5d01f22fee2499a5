import HTTPTransport
import Testing

@Suite("HTTP/1.1 requests")
struct RequestTests {
    private let server: TestServer

    init() throws { server = try TestServer() }

    private func roundTrip(_ text: String, isHead: Bool = false) throws -> String {
        let client = try server.client()
        client.send(text)
        return try client.receiveResponse(isHead: isHead)
    }

    @Test("A complete request gets one response head and one body")
    func simpleRequestGetsHeadAndBody() throws {
        let response = try roundTrip("GET /a?b=c HTTP/1.1\r\nHost: x\r\n\r\n")
        #expect(
            response
                == """
                HTTP/1.1 200 OK
                Content-Type: text/plain; charset=utf-8
                Content-Length: 15

                get /a?b=c none 0
                """.replacing("15", with: "17"))
    }

    @Test("A request may arrive one byte at a time")
    func requestMayArriveByteByByte() throws {
        let client = try server.client()
        for byte in "PUT /a HTTP/1.1\r\nHost: x\r\nContent-Length: 3\r\n\r\nabc".utf8 {
            client.send([byte])
            pause(milliseconds: 1)
        }
        #expect(try client.receiveResponse().hasSuffix("put /a complete 3"))
    }

    @Test("Responses to pipelined requests keep their order")
    func pipelinedResponsesKeepOrder() throws {
        let client = try server.client()
        client.send((0..<200).map { "GET /\($0) HTTP/1.1\r\nHost: x\r\n\r\n" }.joined())
        for number in 0..<200 { #expect(try client.receiveResponse().hasSuffix("get /\(number) none 0")) }
    }

    @Test("A connection with many pipelined requests yields the event loop repeatedly")
    func pipeliningClientYieldsEventLoop() throws {
        let client = try server.client()
        client.send(String(repeating: "GET /turn HTTP/1.1\r\nHost: x\r\n\r\n", count: 200))
        for _ in 0..<200 { #expect(try client.receiveResponse().hasSuffix("turn")) }
        #expect(try server.onLoop { $1.loopTicks } >= 15)
    }

    @Test("A pending request blocks the pipelined requests after it until it completes")
    func pendingRequestBlocksLaterPipelinedOnes() throws {
        let client = try server.client()
        client.send("GET /hold HTTP/1.1\r\nHost: x\r\n\r\nGET /after HTTP/1.1\r\nHost: x\r\n\r\n")
        #expect(try server.eventually { _, responder in responder.held.count == 1 })
        #expect(try roundTrip("GET /release HTTP/1.1\r\nHost: x\r\n\r\n").hasSuffix("released 1"))
        #expect(try client.receiveResponse().hasSuffix("held"))
        #expect(try client.receiveResponse().hasSuffix("get /after none 0"))
    }

    @Test("A client that pipelines heavily gets backpressure and loses no request")
    func backpressureLosesNoPipelinedRequest() throws {
        let client = try server.client()
        client.send("GET /hold HTTP/1.1\r\nHost: x\r\n\r\n")
        #expect(try server.eventually { _, responder in responder.held.count == 1 })
        let padding = String(repeating: "p", count: 1000)
        let count = 400
        let sender = BackgroundSender(
            client, String(repeating: "GET /\(padding) HTTP/1.1\r\nHost: x\r\n\r\n", count: count))
        _ = try roundTrip("GET /release HTTP/1.1\r\nHost: x\r\n\r\n")
        #expect(try client.receiveResponse().hasSuffix("held"))
        for _ in 0..<count { #expect(try client.receiveResponse().hasSuffix("get /\(padding) none 0")) }
        sender.join()
    }

    @Test("Chunked bodies with extensions and trailers are decoded")
    func chunkedBodyWithExtensionsAndTrailersIsDecoded() throws {
        let head = "PUT /a HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: Chunked\r\n\r\n"
        #expect(try roundTrip(head + "3;x=y\r\nabc\r\n00A\r\n0123456789\r\n0\r\nT: u\r\n\r\n").hasSuffix("complete 13"))
        #expect(try roundTrip(head + "0\r\n\r\n").hasSuffix("complete 0"))
    }

    @Test func longTrailersAreRejectedBeforeTheyEnd() throws {
        let head = "PUT /a HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n"
        let trailer = "T: " + String(repeating: "u", count: 1000) + "\r\n"
        #expect(try roundTrip(head + String(repeating: trailer, count: 10)).hasPrefix("HTTP/1.1 400"))
    }

    @Test(arguments: [
        "CONNECT x:1 HTTP/1.1\r\nHost: x\r\nContent-Length: 28\r\n\r\n",
        "PUT /a HTTP/1.1\r\nHost: x\r\nConnection: upgrade\r\nUpgrade: x\r\nTransfer-Encoding: chunked\t\r\n\r\n",
    ])
    func bodyThatTheDecoderWouldSkipIsNotServedAsRequest(head: String) throws {
        #expect(try roundTrip(head + "GET /a HTTP/1.1\r\nHost: x\r\n\r\n").hasPrefix("HTTP/1.1 400"))
    }

    @Test("100 Continue is sent only when a body is awaited")
    func continueIsSentOnlyWhenBodyIsAwaited() throws {
        let client = try server.client()
        client.send("PUT /a HTTP/1.1\r\nHost: x\r\nExpect: 100-continue\r\nContent-Length: 3\r\n\r\n")
        #expect(try client.receive(through: "\r\n\r\n") == "HTTP/1.1 100 Continue\r\n\r\n")
        client.send("abc")
        #expect(try client.receiveResponse().hasSuffix("complete 3"))
        client.send("GET /a HTTP/1.1\r\nHost: x\r\nExpect: 100-continue\r\n\r\n")
        #expect(try client.receiveResponse().hasPrefix("HTTP/1.1 200"))
        #expect(try roundTrip("GET /a HTTP/1.1\r\nHost: x\r\nExpect: tea\r\n\r\n").hasPrefix("HTTP/1.1 417"))
        #expect(try roundTrip("GET /a HTTP/1.1\r\nHost: x\r\nExpect:\r\n\r\n").hasPrefix("HTTP/1.1 200"))
    }

    @Test("A HEAD response has Content-Length but no body")
    func headResponseHasLengthButNoBody() throws {
        let client = try server.client()
        client.send("HEAD /a HTTP/1.1\r\nHost: x\r\n\r\nGET /b HTTP/1.1\r\nHost: x\r\n\r\n")
        #expect(try client.receiveResponse(isHead: true).contains("Content-Length: 14"))
        #expect(try client.receiveResponse().hasSuffix("get /b none 0"))
    }

    @Test("A 204 response has no Content-Length")
    func noContentResponseHasNoContentLength() throws {
        #expect(try roundTrip("GET /nothing HTTP/1.1\r\nHost: x\r\n\r\n") == "HTTP/1.1 204 No Content\n\n")
    }

    @Test("Any token is accepted as the method")
    func anyTokenIsAcceptedAsMethod() throws {
        #expect(try roundTrip("FOO /a HTTP/1.1\r\nHost: x\r\n\r\n").hasSuffix("other /a none 0"))
        #expect(try roundTrip("get /a HTTP/1.1\r\nHost: x\r\n\r\n").hasSuffix("other /a none 0"))
        #expect(try roundTrip("OPTIONS * HTTP/1.1\r\nHost: x\r\n\r\n").hasSuffix("options * none 0"))
    }

    @Test("TLS or other input that cannot start a request gets 400 immediately")
    func nonHTTPFirstByteGets400Immediately() throws {
        for bytes: [UInt8] in [[22, 3, 1, 2, 0, 1, 0, 1, 252, 3, 3], [0], [255, 244]] {
            let client = try server.client()
            client.send(bytes)
            #expect(try client.receive(through: "\r\n\r\n").hasPrefix("HTTP/1.1 400 Bad Request\r\n"))
        }
    }

    @Test("Bare line feeds and leading empty lines are accepted")
    func bareLineFeedsAndLeadingEmptyLinesAreAccepted() throws {
        #expect(try roundTrip("\r\n\r\nGET /a HTTP/1.1\nHost: x\n\n").hasSuffix("get /a none 0"))
    }

    @Test func rewrittenHeadCountsItsDroppedFieldsToo() throws {
        func head(fields: Int) -> String {
            "GET /a HTTP/1.0\n" + String(repeating: "Content-Length: 0\n", count: fields) + "\n"
        }
        #expect(try roundTrip(head(fields: 256)).contains(" 200 "))
        #expect(try roundTrip(head(fields: 257)).contains(" 431 "))
    }

    @Test func bytesBeyondASCIIInTheTargetMeanTheirEscapes() throws {
        #expect(try roundTrip("GET /ä?b=ü HTTP/1.1\r\nHost: x\r\n\r\n").hasSuffix("get /%C3%A4?b=%C3%BC none 0"))
    }

    @Test func contentLengthMayBeRepeatedWithTheSameValue() throws {
        let request = "PUT /a HTTP/1.1\r\nHost: x\r\nContent-Length: 3\r\ncontent-length: 3\r\n\r\nabc"
        #expect(try roundTrip(request).hasSuffix("put /a complete 3"))
    }

    @Test func fieldMayBeLongerThanNIOHTTP1AllowsByDefault() throws {
        let value = String(repeating: "v", count: 200_000)
        #expect(try roundTrip("GET /a HTTP/1.1\r\nHost: x\r\nA: \(value)\r\n\r\n").hasSuffix("get /a none 0"))
    }

    @Test func proxyConnectionDoesNotKeepHTTP10Open() throws {
        let client = try server.client()
        client.send("GET /a HTTP/1.0\r\nProxy-Connection: Keep-Alive\r\n\r\n")
        #expect(try client.receiveAll().hasSuffix("get /a none 0"))
    }

    /// Java's client and `curl --http2` ask for this upgrade.
    @Test func connectionServesFurtherRequestsAfterADeclinedUpgrade() throws {
        let client = try server.client()
        let fields = "Host: x\r\nConnection: Upgrade, HTTP2-Settings\r\nUpgrade: h2c\r\nHTTP2-Settings: \r\n"
        client.send("PUT /a HTTP/1.1\r\n\(fields)Content-Length: 3\r\n\r\nabcGET /b HTTP/1.1\r\n\(fields)\r\n")
        #expect(try client.receiveResponse().hasSuffix("put /a complete 3"))
        #expect(try client.receiveResponse().hasSuffix("get /b none 0"))
        client.send("GET /c HTTP/1.1\r\nHost: x\r\n\r\n")
        #expect(try client.receiveResponse().hasSuffix("get /c none 0"))
    }

    @Test func chunkedBodyMayArriveByteByByteAndBeFollowedByARequest() throws {
        let client = try server.client()
        client.send("PUT /a HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\n")
        for byte in "4\r\n\n\r\n0\r\n0\r\nEmpty:\r\nT: u\r\n\r".utf8 {
            client.send([byte])
            pause(milliseconds: 1)
        }
        client.send("\nGET /b HTTP/1.1\r\nHost: x\r\n\r\n")
        #expect(try client.receiveResponse().hasSuffix("put /a complete 4"))
        #expect(try client.receiveResponse().hasSuffix("get /b none 0"))
    }

    @Test("Field names are case-insensitive and values are trimmed")
    func fieldNamesIgnoreCaseAndValuesAreTrimmed() throws {
        let response = try roundTrip("GET /a HTTP/1.1\r\nhOST: x\r\nCONTENT-type: \t text/x  \r\n\r\n")
        #expect(response.contains("X-Type: text/x\n"))
    }

    @Test("HTTP/1.0 closes unless keep-alive is requested, and is never chunked")
    func http10ClosesByDefaultAndIsNeverChunked() throws {
        let client = try server.client()
        client.send("GET /a HTTP/1.0\r\nConnection: keep-alive\r\n\r\n")
        #expect(try client.receiveResponse().hasPrefix("HTTP/1.0 200 OK\n"))
        client.send("GET /stream HTTP/1.0\r\nConnection: keep-alive\r\n\r\n")
        let all = try client.receiveAll()
        #expect(all.hasSuffix("\r\n\r\none\ntwo\n"))
        #expect(!all.contains("chunked"))
        let other = try server.client()
        other.send("GET /a HTTP/1.0\r\n\r\n")
        #expect(try other.receiveAll().contains("Connection: close\r\n"))
    }

    @Test("Connection: close is honored, also within a list")
    func connectionCloseIsHonoredInOptionList() throws {
        let client = try server.client()
        client.send("GET /a HTTP/1.1\r\nHost: x\r\nConnection: foo, CLOSE\r\n\r\nGET /b HTTP/1.1\r\nHost: x\r\n\r\n")
        let all = try client.receiveAll()
        #expect(all.contains("get /a"))
        #expect(!all.contains("get /b"))
    }

    @Test("A client that half-closes after its request still gets the response")
    func halfClosedClientStillGetsResponse() throws {
        let client = try server.client()
        client.send("GET /large HTTP/1.1\r\nHost: x\r\n\r\n")
        client.endOutput()
        #expect(try client.receiveAll().utf8.count > 3_000_000)
        let waiting = try server.client()
        waiting.send("GET /hold HTTP/1.1\r\nHost: x\r\n\r\n")
        waiting.endOutput()
        #expect(try server.eventually { _, responder in responder.held.count == 1 })
        _ = try roundTrip("GET /release HTTP/1.1\r\nHost: x\r\n\r\n")
        #expect(try waiting.receiveAll().hasSuffix("held"))
    }

    @Test("All requests sent before a half-close are served", arguments: [1, 50, 400])
    func requestsPipelinedBeforeHalfCloseAreServed(count: Int) throws {
        let client = try server.client()
        let body = String(repeating: "b", count: 700)
        let sender = BackgroundSender(
            client,
            "GET /hold HTTP/1.1\r\nHost: x\r\n\r\n"
                + String(repeating: "PUT /a HTTP/1.1\r\nHost: x\r\nContent-Length: 700\r\n\r\n\(body)", count: count))
        #expect(try server.eventually { _, responder in responder.held.count == 1 })
        if count < 400 {
            sender.join()
            client.endOutput()
            pause(milliseconds: 50)
        }
        _ = try roundTrip("GET /release HTTP/1.1\r\nHost: x\r\n\r\n")
        if count == 400 {
            sender.join()
            client.endOutput()
        }
        let all = try client.receiveAll()
        #expect(all.components(separatedBy: "put /a complete 700").count == count + 1)
    }

    @Test("A request truncated by a half-close is dropped, and earlier ones are served")
    func requestTruncatedByHalfCloseIsDropped() throws {
        for rest in ["PUT /b HTTP/1.1\r\nHo", "PUT /b HTTP/1.1\r\nHost: x\r\nContent-Length: 9\r\n\r\nhalf"] {
            let client = try server.client()
            client.send("GET /a HTTP/1.1\r\nHost: x\r\n\r\nGET /a HTTP/1.1\r\nHost: x\r\n\r\n" + rest)
            client.endOutput()
            let all = try client.receiveAll()
            #expect(all.components(separatedBy: "get /a none 0").count == 3 && !all.contains("/b"), "\(all)")
        }
    }

    @Test("A half-close ends a watch, but not a stream with a Content-Length")
    func halfCloseEndsWatchButNotFixedLengthStream() throws {
        for (target, isComplete) in [("/file", true), ("/watch", false)] {
            let client = try server.client()
            client.send("GET \(target) HTTP/1.1\r\nHost: x\r\n\r\n")
            client.endOutput()
            let all = try client.receiveAll()
            #expect(all.hasSuffix("the end") == isComplete, "\(all.suffix(100))")
        }
    }
}
