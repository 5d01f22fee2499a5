import Glibc
import Testing

@testable import Ctl

struct ConsoleTests {
    /// Runs `body` with a socket from which `text` can be read. Unless `ends`, a further read fails.
    private func withInput(_ text: String, ends: Bool = true, _ body: (Int32) throws -> Void) throws {
        var pair: [Int32] = [-1, -1]
        try #require(socketpair(AF_UNIX, Int32(SOCK_STREAM.rawValue | SOCK_NONBLOCK.rawValue), 0, &pair) == 0)
        defer { for end in pair { close(end) } }
        #expect(write(pair[1], text, text.utf8.count) == text.utf8.count)
        if ends { shutdown(pair[1], Int32(SHUT_WR)) }
        try body(pair[0])
    }

    @Test(arguments: [InputReader.Unit.value, .request, .answer])
    func inputThatEndsWithAReadErrorIsDiscarded(unit: InputReader.Unit) throws {
        try withInput("part", ends: false) { descriptor in
            var reader = InputReader(descriptor)
            #expect(throws: CommandError.self) { try reader.read(unit) }
        }
    }

    @Test(arguments: [InputReader.Unit.value, .request, .answer])
    func inputIsReadUpToTheLimit(unit: InputReader.Unit) throws {
        try withInput("whole") { descriptor in
            var reader = InputReader(descriptor, maxBytes: 5)
            let bytes = try reader.read(unit)
            #expect(bytes == Array("whole".utf8))
        }
        let zeros = open("/dev/zero", O_RDONLY)
        defer { close(zeros) }
        var reader = InputReader(zeros, maxBytes: 5)
        let error = #expect(throws: CommandError.self) { try reader.read(unit) }
        #expect(error?.text.contains("more than 5 bytes") == true)
    }

    @Test func answerLeavesTheRestToTheNextCommand() throws {
        try withInput("yes\none\ntwo\nrest") { descriptor in
            var first = InputReader(descriptor)
            var second = InputReader(descriptor)
            let parts = try [first.read(.answer), second.read(.request), second.read(.answer), second.read(.value)]
            #expect(parts.map { String(decoding: $0, as: UTF8.self) } == ["yes\n", "one\n", "two\n", "rest"])
        }
    }

    @Test func passwordIsNeverAnotherThanTheOneGiven() async throws {
        #expect(try Console.password(in: Array("pé \r\n".utf8)) == "pé ")
        #expect(throws: CommandError.self) { try Console.password(in: [0x70, 0xe9, 0x0a]) }
        for (input, reason) in [("two words\n", "reads one word"), ("", "empty password")] {
            let outcome = await etcdctl3(["user", "passwd", "root", "--interactive=false"], input: input)
            #expect(outcome.status == 128 && outcome.err.contains(reason), "\(outcome)")
        }
    }
}
