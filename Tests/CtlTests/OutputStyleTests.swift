import Testing

@testable import Ctl

@Suite("Tables and colours in a terminal")
struct OutputStyleTests {
    private static let members = #"""
        {"members":[{"id":"a0","name":"one","peerURLs":["http://p:1","http://p:2"],"clientURLs":["http://c:1"]},
        {"id":"b00","name":"","peerURLs":["http://p:3"],"clientURLs":[]}]}
        """#
    private static let leader = #"{"id":"a0","name":"one","peerURLs":["http://p:1"],"clientURLs":["http://c:1"]}"#

    private func list(_ style: OutputStyle) async throws -> String {
        try await StubServer.run(respond: { request, _ in
            .json(200, request.line.contains("leader") ? Self.leader : Self.members)
        }) { server in
            await etcdctl(["--no-sync", "--endpoints", server.url, "member", "list"], style: style).out
        }
    }

    @Test("member list prints a table in a terminal, coloured if supported, and etcdctl's lines otherwise")
    func memberListIsTableOnlyInTerminal() async throws {
        #expect(
            try await list(.plain) == """
                a0: name=one peerURLs=http://p:1,http://p:2 clientURLs=http://c:1 isLeader=true
                b00[unstarted]: peerURLs=http://p:3\n
                """)
        #expect(
            try await list(OutputStyle(isTerminal: true, isColoured: false)) == """
                ID   NAME  STATE      PEER URLS              CLIENT URLS
                a0   one   leader     http://p:1,http://p:2  http://c:1
                b00        unstarted  http://p:3             \n
                """)
        #expect(
            try await list(OutputStyle(isTerminal: true, isColoured: true)).contains(
                "a0   one   \u{1b}[32mleader\u{1b}[0m     http"))
    }

    @Test("Directories are coloured only in a terminal that supports colours")
    func directoriesAreColouredOnlyInColourTerminal() async throws {
        let body =
            #"{"action":"get","node":{"dir":true,"nodes":[{"key":"/d","dir":true,"nodes":[{"key":"/d/k","value":"v"}]}]}}"#
        for (style, text) in [
            (OutputStyle.plain, "/d/\n/d/k\n"),
            (OutputStyle(isTerminal: true, isColoured: true), "\u{1b}[34m/d\u{1b}[0m/\n/d/k\n"),
        ] {
            let outcome = try await StubServer.run(respond: { _, _ in .json(200, body) }) { server in
                await etcdctl(["--no-sync", "--endpoints", server.url, "ls", "-r", "-p"], style: style)
            }
            #expect(outcome.out == text)
        }
    }

    @Test("Output that is not a terminal gets neither tables nor colours")
    func nonTerminalHasNoTablesOrColours() {
        #expect(!OutputStyle(of: -1, environment: ["TERM": "xterm"]).isTerminal)
        #expect(!OutputStyle(of: -1, environment: ["TERM": "xterm"]).isColoured)
    }
}
