import Codec
import Raft
import StateStore
import TestSupport
import Testing
import V2Store

@Suite("v2 event history for watches with a waitIndex")
struct EventWindowTests {
    private let directory: TemporaryDirectory

    init() throws { directory = try TemporaryDirectory() }

    private func apply(
        _ fixture: StateFixture, _ operation: Command.Operation, _ path: TreePath,
        change: (inout Command) -> Void = { _ in }
    ) throws {
        var command = Command(operation, path)
        command.value = operation == .delete ? [] : Array("v".utf8)
        change(&command)
        let index = fixture.stateMachine.applied.index.next
        _ = try fixture.stateMachine.apply(
            LogEntry(index: index, term: 1, payload: CommandCodec.encode(command, time: 5, client: [], request: 1)))
    }

    private func searchEvents(_ fixture: StateFixture, _ path: TreePath, recursive: Bool = false, since: UInt64) throws
        -> String
    {
        switch try fixture.stateMachine.searchEvents(of: path, recursive: recursive, since: since) {
        case .event(let event): "\(event.action) \(event.path.text) \(event.index)"
        case .nothing: "nothing"
        case .cleared(let oldest): "cleared \(oldest)"
        }
    }

    @Test("The retained events are found in both write buffers and in the database", arguments: [1, 5, 20, 1000])
    func retainedEventsAreFoundInBuffersAndDatabase(maxV2Events: Int) throws {
        let fixture = try StateFixture(directory.file("tree.db"), maxV2Events: maxV2Events)
        for number: UInt64 in 1...50 {
            try apply(fixture, .set, TreePath("/k\(number % 5)"))
            if number == 20 { try fixture.flush() }
            if number == 35 { fixture.freeze() }
        }
        let oldest = UInt64(max(1, 50 - maxV2Events + 1))
        func check(_ context: String) throws {
            for since: UInt64 in 1...50 {
                let next = since + (8 - since % 5) % 5
                let expected = since < oldest ? "cleared \(oldest)" : next > 50 ? "nothing" : "set /k3 \(next)"
                #expect(try searchEvents(fixture, "/k3", since: since) == expected, "since \(since), \(context)")
            }
            #expect(try searchEvents(fixture, "/k3", since: 51) == "nothing", "\(context)")
            #expect(try searchEvents(fixture, "/k3", since: .max) == "nothing", "\(context)")
        }
        try check("in both buffers and the database")
        try fixture.restart()
        try check("after a restart")
        #expect(try dump(fixture.path).filter { $0.hasPrefix("events") }.count == min(50, maxV2Events))
    }

    @Test("An enlarged window starts at the oldest stored event, and a reduced one at its limit")
    func resizedWindowStartsAtOldestRetainedEvent() throws {
        let path = directory.file("tree.db")
        let small = try StateFixture(path, maxV2Events: 10)
        for _ in 1...30 { try apply(small, .set, "/k") }
        try small.close()
        let large = try StateFixture(path, maxV2Events: 1_000_000)
        #expect(try searchEvents(large, "/k", since: 20) == "cleared 21")
        #expect(try searchEvents(large, "/k", since: 21) == "set /k 21")
        for _ in 31...60 { try apply(large, .set, "/k") }
        #expect(try searchEvents(large, "/k", since: 21) == "set /k 21")
        try large.close()
        let smaller = try StateFixture(path, maxV2Events: 5)
        #expect(try searchEvents(smaller, "/k", since: 55) == "cleared 56")
        #expect(try searchEvents(smaller, "/k", since: 56) == "set /k 56")
    }

    @Test(
        "A window of 1,000 events, as in etcd, and one of a million give the same results",
        arguments: [1_000, 1_000_000])
    func defaultAndLargeWindowsGiveSameResults(maxV2Events: Int) throws {
        let fixture = try StateFixture(directory.file("tree.db"), maxV2Events: maxV2Events)
        for number in 1...3000 {
            try apply(fixture, .set, TreePath(number == 2500 ? "/rare" : "/k\(number % 7)"))
            if number % 700 == 0 { try fixture.flush() }
        }
        let oldest = UInt64(max(1, 3000 - maxV2Events + 1))
        #expect(try searchEvents(fixture, "/rare", since: oldest) == "set /rare 2500")
        #expect(try searchEvents(fixture, "/", recursive: true, since: oldest) == "set /k\(oldest % 7) \(oldest)")
        if oldest > 1 { #expect(try searchEvents(fixture, "/rare", since: oldest - 1) == "cleared \(oldest)") }
        try fixture.restart()
        #expect(try searchEvents(fixture, "/rare", since: oldest) == "set /rare 2500")
        if maxV2Events > 3000 { #expect(try searchEvents(fixture, "/k1", since: 1) == "set /k1 1") }
    }

    @Test(
        "As in etcd, hidden keys match, a deleted directory matches by string prefix, and refreshes and cluster events do not match"
    )
    func historyMatchingFollowsEtcdQuirks() throws {
        let fixture = try StateFixture(directory.file("tree.db"))
        try apply(fixture, .set, "/d/_hidden/x")  // 1
        try apply(fixture, .set, "/d/plain")  // 2
        try apply(fixture, .set, "/d/plain") { $0.isRefresh = true }  // 3
        let version = MembershipCodec.encode(.clusterVersion("3.4.0"), time: 5, request: 1)  // 4
        _ = try fixture.stateMachine.apply(
            LogEntry(index: fixture.stateMachine.applied.index.next, term: 1, payload: version))
        try apply(fixture, .delete, "/d") { $0.isRecursive = true }  // 5
        try apply(fixture, .set, "/other")  // 6
        for location in ["in memory", "in the file"] {
            #expect(try searchEvents(fixture, "/d", recursive: true, since: 1) == "set /d/_hidden/x 1", "\(location)")
            #expect(try searchEvents(fixture, "/d", recursive: false, since: 1) == "delete /d 5", "\(location)")
            #expect(
                try searchEvents(fixture, "/d/plain", since: 3) == "delete /d 5",
                "neither the refresh nor the version, \(location)")
            #expect(try searchEvents(fixture, "/d/never/was", since: 3) == "delete /d 5", "\(location)")
            #expect(
                try searchEvents(fixture, "/d2", since: 3) == "delete /d 5",
                "etcd compares string prefixes, \(location)")
            #expect(try searchEvents(fixture, "/e", since: 1) == "nothing", "\(location)")
            #expect(try searchEvents(fixture, "/", recursive: true, since: 6) == "set /other 6", "\(location)")
            try fixture.restart()
        }
    }

    @Test("Stored events equal the applied ones", arguments: 1...5)
    func storedEventsEqualAppliedEvents(seed: UInt64) throws {
        let fixture = try StateFixture(directory.file("tree.db"), maxV2Events: 100_000)
        var source = CommandSource(seed: seed)
        var events: [Event] = []
        for _ in 0..<300 {
            switch try fixture.stateMachine.apply(source.entry()) {
            case .event(let event): events.append(event)
            case .expired(let expired): events += expired
            default: break
            }
        }
        try fixture.flush()
        var stored: [Event] = []
        try StateReader(path: fixture.path, as: .reader).events(from: 0) { event in
            stored.append(event)
            return true
        }
        for position in events.indices { events[position].removedBelow = [] }
        #expect(stored == events, "seed \(seed)")
    }

    @Test("Random history searches agree with a list of all events", arguments: Soak.seeds(2, soak: 6))
    func randomHistorySearchesAgreeWithModel(seed: UInt64) throws {
        let limit = 80
        let fixture = try StateFixture(directory.file("tree.db"), maxV2Events: limit)
        var source = CommandSource(seed: seed &+ 100)
        var events: [Event] = []
        for step in 0..<400 {
            switch try fixture.stateMachine.apply(source.entry()) {
            case .event(let event): events.append(event)
            case .expired(let expired): events += expired
            default: break
            }
            if source.chance(5) { fixture.freeze() }
            if source.chance(5) { try fixture.finishWriting() }
            if source.chance(1) { try fixture.restart() }
            guard let last = events.last?.index else { continue }
            let since = UInt64.random(in: (last > 100 ? last - 100 : 1)...(last + 1), using: &source.generator)
            let path = source.path(maxDepth: 3)
            let recursive = source.chance(50)
            let oldest = last >= UInt64(limit) ? last - UInt64(limit) + 1 : 1
            let expected: String
            if since > last {
                expected = "nothing"
            } else if since < oldest {
                expected = "cleared \(oldest)"
            } else if let event = events.first(where: {
                $0.index >= since && $0.matchesSearch(path: path, recursive: recursive)
            }
            ) {
                expected = "\(event.action) \(event.path.text) \(event.index)"
            } else {
                expected = "nothing"
            }
            #expect(
                try searchEvents(fixture, path, recursive: recursive, since: since) == expected,
                "seed \(seed), step \(step)")
        }
    }
}

@Suite("v2 event history, limited by size")
struct EventWindowBytesTests {
    private let directory: TemporaryDirectory

    init() throws { directory = try TemporaryDirectory() }

    private func apply(_ stateMachine: StateMachine, bytes: Int) throws {
        var command = Command(.set, "/k")
        command.value = [UInt8](repeating: 0x76, count: bytes)
        let payload = CommandCodec.encode(command, time: 1, client: [], request: 1)
        _ = try stateMachine.apply(LogEntry(index: stateMachine.applied.index.next, term: 1, payload: payload))
    }

    private func cleared(_ stateMachine: StateMachine, since: UInt64) throws -> UInt64? {
        if case .cleared(let oldest) = try stateMachine.searchEvents(of: "/k", recursive: false, since: since) {
            oldest
        } else {
            nil
        }
    }

    @Test(
        "Large values shrink the window to at least one event, independently of flushes and restarts",
        arguments: [1, 3, 1000])
    func sizeLimitIsIndependentOfFlushesAndRestarts(flushEvery: Int) throws {
        let path = directory.file("tree.db")
        let store = try StateWriter(path, maxV2Events: 1000)
        func open() throws -> StateMachine {
            try StateMachine(reader: StateReader(path: path, as: .reader), maxV2Events: 1000, maxV2EventBytes: 100_000)
        }
        var stateMachine = try open()
        var oldest: [UInt64] = []
        for number in 1...60 {
            try apply(stateMachine, bytes: number == 40 ? 300_000 : 4_000)
            oldest.append(stateMachine.eventWindow.oldest)
            if number % flushEvery == 0 {
                try stateMachine.flush(to: store)
                if number % 7 == 0 { stateMachine = try open() }
            }
        }
        try stateMachine.flush(to: store)
        // Each event but the first has 8,102 bytes. Event 40 exceeds the limit alone, as does event 41, which has it as
        // the previous value.
        #expect(oldest[..<12].allSatisfy { $0 == 1 } && oldest[12] == 2 && oldest[38] == 28)
        #expect(oldest[39] == 40 && oldest[40] == 41 && oldest[41] == 42 && oldest[53] == 43)
        #expect(stateMachine.eventWindow.oldest == 49 && stateMachine.eventWindow.count == 12)
        #expect(try cleared(stateMachine, since: 48) == 49)
        #expect(try cleared(stateMachine, since: 49) == nil)
        let reader = try StateReader(path: path, as: .reader)
        #expect(try reader.eventRange() == (12, 49, 60))
        stateMachine = try open()
        #expect(stateMachine.eventWindow.oldest == 49)
        #expect(try cleared(stateMachine, since: 48) == 49)
    }

    @Test("Stored events beyond the limit are trimmed by the next flush")
    func excessEventsAreTrimmedByNextFlush() throws {
        let path = directory.file("tree.db")
        let store = try StateWriter(path, maxV2Events: 1000)
        let reader = try StateReader(path: path, as: .reader)
        let before = try StateMachine(reader: reader, maxV2Events: 1000)
        for _ in 1...50 { try apply(before, bytes: 4_000) }
        try before.flush(to: store)
        #expect(try reader.eventRange().count == 50)
        let after = try StateMachine(reader: reader, maxV2Events: 1000, maxV2EventBytes: 100_000)
        #expect(after.eventWindow.oldest == 39)
        try apply(after, bytes: 1)
        try after.flush(to: store)
        #expect(try reader.eventRange().first == 40)
    }
}
