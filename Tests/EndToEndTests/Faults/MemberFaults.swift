import Foundation

/// Members that are paused, killed or partitioned.
extension FaultScenario {
    static let memberFaults: [FaultScenario] = [
        FaultScenario("a paused leader, a paused follower", .members) { harness, _ in
            let leader = try harness.cluster.leader()
            for member in [leader, harness.cluster.followers(of: leader)[0]] {
                harness.exempt([member])
                member.child?.send(SIGSTOP)
                defer { member.child?.send(SIGCONT) }
                harness.hold()
            }
        },
        FaultScenario("the leader's connections stall silently", .members) { harness, _ in
            let leader = try harness.cluster.leader()
            harness.exempt([leader])
            harness.network.partition(
                [leader.name], from: harness.cluster.members.map(\.name).filter { $0 != leader.name }, .stall)
            defer { harness.network.heal() }
            harness.hold()
        },
        FaultScenario("a partitioned follower, and slow links between the others", .members) { harness, generator in
            let leader = try harness.cluster.leader()
            let isolated = generator.pick(harness.cluster.followers(of: leader))
            harness.exempt([isolated])
            let others = harness.cluster.members.filter { $0 !== isolated }.map(\.name)
            harness.network.partition([others[0]], from: [others[1]], .delay(milliseconds: 30))
            harness.network.partition([isolated.name], from: others)
            defer { harness.network.heal() }
            harness.hold()
        },
        FaultScenario("kill -9 of one member after another", .members) { harness, _ in
            let leader = try harness.cluster.leader()
            for member in [leader] + harness.cluster.followers(of: leader) {
                harness.exempt([member])
                harness.kill(member)
                harness.hold(harness.scale.seconds / 4)
                try harness.restart(member)
            }
        },
        FaultScenario("an undrained log pipe during an election", .members) { harness, _ in
            let leader = try harness.cluster.leader()
            let member = harness.cluster.followers(of: leader)[0]
            harness.exempt([member, leader])
            let pipe = harness.testDir("pipe-\(DispatchTime.now().uptimeNanoseconds)")
            guard mkfifo(pipe, 0o600) == 0 else { throw Failure("no pipe: errno \(errno)") }
            // Hold the pipe open without reading, shrink it to one page, and fill it. 1031 is F_SETPIPE_SZ, which Glibc
            // does not expose to Swift.
            let pipeDescriptor = open(pipe, O_RDWR | O_CLOEXEC)
            guard pipeDescriptor >= 0 else { throw Failure("cannot open the pipe: errno \(errno)") }
            _ = fcntl(pipeDescriptor, 1031, 4096)
            _ = fcntl(pipeDescriptor, F_SETFL, O_NONBLOCK)
            while write(pipeDescriptor, [UInt8](repeating: 10, count: 1), 1) > 0 {}
            let launcher = member.launcher
            harness.kill(member)
            member.launcher = launcher + ["sh", "-c", "exec \"$0\" \"$@\" >\(pipe) 2>&1"]
            defer {
                // Later starts log to a file again. Closing the pipe also unblocks a member that is waiting to write to
                // it.
                member.launcher = launcher
                close(pipeDescriptor)
            }
            try harness.restart(member)
            harness.kill(leader)
            try harness.awaitServed(member, within: 15)
            try harness.restart(leader)
            harness.kill(member)
            member.launcher = launcher
            try harness.restart(member)
        },
        FaultScenario("a member restarts while clients hold all descriptors of the others", .members) { harness, _ in
            let leader = try harness.cluster.leader()
            let followers = harness.cluster.followers(of: leader)
            var sockets: [Socket] = []
            // Open more connections than the member accepts, so that some are queued for any descriptor that becomes
            // free.
            for port in [leader.port, followers[1].port] {
                var count = 0
                while count < FaultHarness.maxDescriptors + 50,
                    let socket = try? Socket.sendWithoutReading(port, RawRequest.get("/version"))
                {
                    sockets.append(socket)
                    count += 1
                }
            }
            defer { for socket in sockets { socket.close() } }
            harness.exempt([followers[0]])
            harness.kill(followers[0])
            harness.hold(1)
            try harness.restart(followers[0])
            // The restarted member must participate: a write through it commits while the third member is paused.
            followers[1].child?.send(SIGSTOP)
            defer { followers[1].child?.send(SIGCONT) }
            harness.exempt([followers[1]])
            try harness.awaitServed(followers[0], within: 15)
        },
        FaultScenario("all members paused, all members killed", .members) { harness, _ in
            harness.exempt(harness.cluster.members)
            for member in harness.cluster.members { member.child?.send(SIGSTOP) }
            harness.hold()
            for member in harness.cluster.members { member.child?.send(SIGCONT) }
            for member in harness.cluster.members { try harness.awaitServed(member, within: 15) }
            for member in harness.cluster.members { harness.kill(member) }
            for member in harness.cluster.members { try member.spawn() }
            for member in harness.cluster.members { try harness.awaitServed(member) }
        },
        FaultScenario("abandoned requests to a member that is not ready", .members) { harness, generator in
            harness.exempt(harness.cluster.members)
            let leader = try harness.cluster.leader()
            let single = generator.pick(harness.cluster.followers(of: leader))
            for member in harness.cluster.members { harness.kill(member) }
            try single.spawn()
            let lock = "/phantoms/\(generator.next())"
            guard eventually(within: 20, { (try? Socket(connectingTo: single.port)) != nil }) else {
                throw Failure("the member is not listening: \(single.log)")
            }
            for number in 0..<150 {
                let socket = try Socket.sendWithoutReading(
                    single.port, RawRequest.put("\(lock)/\(number)", "value=1&prevExist=false&ttl=60"))
                usleep(5000)
                number % 2 == 0 ? socket.close() : socket.reset()
            }
            for path in ["/health", "/metrics", "/version"] {
                let response = try single.client(timeoutSeconds: 5).request("GET", path)
                guard [200, 503].contains(response.status) else { throw Failure("\(path): \(response.status)") }
            }
            for member in harness.cluster.members where member !== single { try member.spawn() }
            for member in harness.cluster.members { try harness.awaitServed(member) }
            let phantoms = try leader.client().get(lock, "quorum=true&recursive=true")
            guard phantoms.status == 404 else {
                throw Failure("requests of disconnected clients were applied: \(phantoms.text.prefix(400))")
            }
        },
    ]
}
