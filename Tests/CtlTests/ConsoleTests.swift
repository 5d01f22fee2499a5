import Glibc
import Testing

@testable import Ctl

struct ConsoleTests {
    @Test func inputThatEndsWithAReadErrorIsDiscarded() throws {
        var ends: [Int32] = [-1, -1]
        try #require(socketpair(AF_UNIX, Int32(SOCK_STREAM.rawValue | SOCK_NONBLOCK.rawValue), 0, &ends) == 0)
        defer { for end in ends { close(end) } }
        #expect(write(ends[1], "part", 4) == 4)
        #expect(Console.readAll(from: ends[0]).isEmpty)

        #expect(write(ends[1], "whole", 5) == 5)
        shutdown(ends[1], Int32(SHUT_WR))
        #expect(Console.readAll(from: ends[0]) == Array("whole".utf8))
    }
}
