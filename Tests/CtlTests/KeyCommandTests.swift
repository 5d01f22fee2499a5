import Testing

@testable import Ctl

@Suite("v2 key commands")
struct KeyCommandTests {
    /// Runs one command line, without a sync, against a server that always returns `response`.
    private func run(
        _ words: [String], input: String = "", response: StubServer.StubResponse = nodeResponse()
    ) async throws -> (outcome: Outcome, lines: [String]) {
        try await StubServer.run(respond: { _, _ in response }) { server in
            let outcome = await etcdctl(["--no-sync", "--endpoints", server.url] + words, input: input)
            return (outcome, server.lines)
        }
    }

    @Test(
        "Each command sends the request that etcdctl sends",
        arguments: [
            (["get", "/k"], "GET /v2/keys/k?quorum=false&recursive=false&sorted=false"),
            (["get", "-q", "--sort", "k"], "GET /v2/keys/k?quorum=true&recursive=false&sorted=true"),
            (["ls"], "GET /v2/keys/?quorum=false&recursive=false&sorted=false"),
            (["ls", "-r", "/d/"], "GET /v2/keys/d/?quorum=false&recursive=true&sorted=false"),
            (["set", "/k", "a b"], "PUT /v2/keys/k value=a+b"),
            (["set", "--ttl", "5", "/k", "v"], "PUT /v2/keys/k ttl=5&value=v"),
            (["set", "--ttl", "-5", "/k", "v"], "PUT /v2/keys/k value=v"),
            (["set", "--swap-with-value", "x y", "/k", "v"], "PUT /v2/keys/k?prevValue=x+y value=v"),
            (["set", "--swap-with-index", "3", "/k", "v"], "PUT /v2/keys/k?prevIndex=3 value=v"),
            (["mk", "/k", "v"], "PUT /v2/keys/k?prevExist=false value=v"),
            (["mk", "--in-order", "/q", "v"], "POST /v2/keys/q value=v"),
            (["update", "/k", "v"], "PUT /v2/keys/k?prevExist=true value=v"),
            (["mkdir", "/d"], "PUT /v2/keys/d?dir=true&prevExist=false"),
            (["setdir", "--ttl", "7", "/d"], "PUT /v2/keys/d?dir=true ttl=7"),
            (["updatedir", "/d"], "PUT /v2/keys/d?dir=true&prevExist=true"),
            (["rmdir", "/d"], "DELETE /v2/keys/d?dir=true"),
            (["rm", "/k"], "DELETE /v2/keys/k"),
            (["rm", "-r", "/d"], "DELETE /v2/keys/d?recursive=true"),
            (["rm", "--dir", "/d"], "DELETE /v2/keys/d?dir=true"),
            (["rm", "--with-value", "v", "--with-index", "3", "/k"], "DELETE /v2/keys/k?prevIndex=3&prevValue=v"),
        ] as [([String], String)])
    func commandSendsSameRequestAsEtcdctl(words: [String], line: String) async throws {
        #expect(try await run(words).lines == [line])
    }

    @Test("A missing value is read from stdin, including the newline")
    func missingValueIsReadFromStdin() async throws {
        let (outcome, lines) = try await run(["set", "/k"], input: "x\n", response: nodeResponse(value: #"x\n"#))
        #expect(lines == ["PUT /v2/keys/k value=x%0A"])
        #expect(outcome == Outcome(out: "x\n\n"))
    }

    @Test("Missing arguments exit with status 1")
    func missingArgumentsExitWithStatus1() async throws {
        for command in ["get", "set", "mk", "update", "mkdir", "setdir", "updatedir", "rm", "rmdir", "watch"] {
            #expect(try await run([command]).outcome == Outcome(err: "Error:  key required\n", status: 1))
        }
        #expect(try await run(["set", "/k"]).outcome == Outcome(err: "Error:  value required\n", status: 1))
        #expect(
            try await run(["exec-watch", "/k"]).outcome
                == Outcome(err: "Error:  key and command to exec required\n", status: 1))
    }

    @Test("A server error prints one line and exits with status 4")
    func serverErrorPrintsOneLineWithStatus4() async throws {
        let body = #"{"errorCode":100,"message":"Key not found","cause":"/nope","index":5}"#
        for format in ["simple", "json"] {
            #expect(
                try await run(["-o", format, "get", "/nope"], response: .json(404, body)).outcome
                    == Outcome(err: "Error:  100: Key not found (/nope) [5]\n", status: 4))
        }
    }

    @Test("get rejects a directory, and directory commands print nothing in the simple format")
    func getRejectsDirectoryAndDirectoryCommandsAreSilent() async throws {
        let response = StubServer.StubResponse.json(
            200, #"{"action":"get","node":{"key":"/d","dir":true,"modifiedIndex":6,"createdIndex":6}}"#)
        #expect(
            try await run(["get", "/d"], response: response).outcome == Outcome(err: "/d: is a directory\n", status: 1))
        #expect(try await run(["mkdir", "/d"], response: response).outcome == Outcome())
        #expect(try await run(["rm", "-r", "/d"], response: response).outcome == Outcome())
        let json =
            #"{"action":"get","node":{"key":"/d","dir":true,"value":"","nodes":null,"#
            + #""createdIndex":6,"modifiedIndex":6},"prevNode":null}"#
        #expect(try await run(["-o", "json", "mkdir", "/d"], response: response).outcome == Outcome(out: json + "\n"))
    }

    @Test("ls prints one path per line, and -p appends a slash to directories")
    func lsPrintsOnePathPerLine() async throws {
        let response = StubServer.StubResponse.json(
            200,
            #"""
            {"action":"get","node":{"dir":true,"nodes":[{"key":"/m","value":"v"},
            {"key":"/a","dir":true,"nodes":[{"key":"/a/b","dir":true}]}]}}
            """#)
        #expect(try await run(["ls", "-r"], response: response).outcome == Outcome(out: "/m\n/a\n/a/b\n"))
        #expect(try await run(["ls", "-r", "-p"], response: response).outcome == Outcome(out: "/m\n/a/\n/a/b/\n"))
        #expect(try await run(["ls", "/k"]).outcome == Outcome(out: "/k\n"))
    }

    @Test("rm prints the previous value")
    func rmPrintsPreviousValue() async throws {
        let response = nodeResponse("delete", value: "", previous: "old")
        #expect(try await run(["rm", "/k"], response: response).outcome == Outcome(out: "PrevNode.Value: old\n"))
    }

    @Test("An unknown output format gives a warning after the operation has run")
    func unknownFormatWarnsAfterOperation() async throws {
        let (outcome, lines) = try await run(["-o", "foo", "set", "/k", "v"])
        #expect(lines.count == 1)
        #expect(outcome == Outcome(err: "Unsupported output format: foo\n"))
    }

    @Test(
        "A response that is not from etcd is reported as invalid",
        arguments: [
            (StubServer.StubResponse.json(200, ""), "client: response body is empty"),
            (
                .json(200, "not json"),
                "client: response is invalid json. The endpoint is probably not valid etcd cluster endpoint"
            ),
            (
                .json(200, #"{"members":[]}"#),
                "client: response is invalid json. The endpoint is probably not valid etcd cluster endpoint"
            ),
            (
                .json(404, "404 page not found"),
                "client: response is invalid json. The endpoint is probably not valid etcd cluster endpoint"
            ),
        ] as [(StubServer.StubResponse, String)])
    func invalidResponseIsReported(response: StubServer.StubResponse, text: String) async throws {
        #expect(
            try await run(["get", "/k"], response: response).outcome == Outcome(err: "Error:  \(text)\n", status: 4))
    }
}
