import Glibc
import NIOCore
import NIOPosix
import ReplicaCore
import TestSupport
import Testing

@testable import ReplicaRuntime

@Suite("Time slices of the queues between threads")
struct TimeSliceTests {
    enum Work: CaseIterable { case commands, replies, bulk }

    /// A task runs only after the handlers of the present turn.
    @Test(.timeLimit(.minutes(2)), arguments: Work.allCases)
    func backlogRunsInOrderAndInSeveralTurns(work: Work) async throws {
        let directory = try TemporaryDirectory()
        let host = try await TestReplica(directory.file("data"))
        let loop = MultiThreadedEventLoopGroup(numberOfThreads: 1).next()
        let link = try await host.loop.submit { try host.service.link(to: loop) }.get()
        let done = Shared<[Int]>([])
        let afterFirstTurn = loop.makePromise(of: Int.self)
        let run = { @Sendable (number: Int) in
            if number == 0 {
                (work == .commands ? host.loop : loop).execute { afterFirstTurn.succeed(done.value.count) }
            }
            usleep(1000)
            done.change { $0.append(number) }
        }
        loop.execute {
            let proxy = ReplicaProxy(link)
            switch work {
            case .commands: for number in 0..<100 { proxy.send { _ in run(number) } }
            case .replies: proxy.send { end in for number in 0..<100 { end.reply(.call { _ in run(number) }) } }
            case .bulk: for number in 0..<100 { proxy.scheduleBulkWork { run(number) } }
            }
        }
        #expect(try await afterFirstTurn.futureResult.get() < 100)
        try await eventually(seconds: 60) { done.value == Array(0..<100) }
        try await host.stop()
    }
}
