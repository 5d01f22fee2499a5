import EtcdProto
import SwiftProtobuf

/// The `lock` command: holds a named lock until Ctrl-C, or while a program runs.
extension V3 {
    enum LockCommand {
        private enum LockOutcome: Sendable {
            case interrupted, expired
            case held(key: [UInt8], revision: Int64)
        }

        @Sendable static func run(_ invocation: Invocation) async throws {
            guard let name = invocation.arguments.first else {
                throw CommandError(
                    v3: "lock takes a lock name argument and an optional command to execute", status: CommandError.badUsage)
            }
            let program = Array(invocation.arguments.dropFirst())
            let (client, context) = (try await invocation.connect(), invocation.context)
            let session = try await Session(client, seconds: invocation.flags.int("ttl"))
            do {
                let outcome = try await V3.race(
                    {
                        await context.waitForInterrupt()
                        return LockOutcome.interrupted
                    },
                    {
                        try await session.keepAlive()
                        return .expired
                    },
                    {
                        let (key, header) = try await session.acquire(name)
                        return .held(key: key, revision: header.revision)
                    })
                let (key, revision): ([UInt8], Int64)
                switch outcome {
                case .held(let lockKey, let lockRevision): (key, revision) = (lockKey, lockRevision)
                case .interrupted: throw CommandError(v3: "context canceled")
                case .expired: throw CommandError(v3: "session expired")
                }
                guard program.isEmpty else { return try await runHoldingLock(session, key, revision, program, invocation) }
                let pair = try await client.call(.range, KeyRange(key: key).rangeRequest)
                guard !pair.kvs.isEmpty else { throw CommandError(v3: "lock lost on init") }
                try invocation.printer.print(range: pair)
                try await session.hold(untilInterrupted: context, orFailWith: "session expired")
            } catch {
                try? await session.close()
                throw error
            }
        }

        /// Runs the program while holding the lock. Ctrl-C reaches the program directly, and the lock is held until it exits.
        private static func runHoldingLock(
            _ session: Session, _ key: [UInt8], _ revision: Int64, _ program: [String], _ invocation: Invocation
        ) async throws {
            let context = invocation.context
            var environment = context.environment
            environment["ETCD_LOCK_KEY"] = environment["ETCD_LOCK_KEY"] ?? String(decoding: key, as: UTF8.self)
            environment["ETCD_LOCK_REV"] = environment["ETCD_LOCK_REV"] ?? String(revision)
            let variables = environment
            let backgroundTasks = Task {
                await withTaskGroup(of: Void.self) { group in
                    group.addTask { await context.waitForInterrupt() }
                    group.addTask { try? await session.keepAlive() }
                }
            }
            let reason = await ChildProcess.run(program, environment: variables)
            backgroundTasks.cancel()
            try await session.close()
            if let reason { throw CommandError(v3: reason) }
        }
    }

    /// The `elect` command: campaigns in a named election, or observes it.
    enum ElectCommand {
        /// etcd's default session TTL.
        private static let sessionSeconds: Int64 = 60

        @Sendable static func run(_ invocation: Invocation) async throws {
            let (arguments, listens) = (invocation.arguments, invocation.flags.bool("listen"))
            guard arguments.count == 1 || arguments.count == 2 else {
                throw usageError("elect takes one election name argument and an optional proposal argument")
            }
            guard arguments.count == 2 || listens else { throw usageError("no proposal argument but -l not set") }
            guard arguments.count == 1 || !listens else { throw usageError("proposal given but -l is set") }
            let client = try await invocation.connect()
            if listens {
                try await observe(arguments[0], client, invocation)
            } else {
                try await campaign(arguments, client, invocation)
            }
        }

        private static func campaign(_ arguments: [String], _ client: Client, _ invocation: Invocation) async throws {
            let context = invocation.context
            let session = try await Session(client, seconds: sessionSeconds)
            do {
                let key: [UInt8]? = try await V3.race(
                    {
                        await context.waitForInterrupt()
                        return nil
                    },
                    {
                        try await session.keepAlive()
                        return nil
                    }, { try await session.acquire(arguments[0], value: Array(arguments[1].utf8)).key })
                guard let key else { throw CommandError(v3: "context canceled") }
                try invocation.printer.print(range: await client.call(.range, KeyRange(key: key).rangeRequest))
                try await session.hold(untilInterrupted: context, orFailWith: "elect: session expired")
            } catch {
                try? await session.close()
                throw error
            }
        }

        private static func observe(_ name: String, _ client: Client, _ invocation: Invocation) async throws {
            let context = invocation.context
            try await V3.race(
                { await context.waitForInterrupt() },
                { try await printLeaderChanges(Array("\(name)/".utf8), client, invocation) })
        }

        /// Prints each new leader, and each update of the leader's value.
        private static func printLeaderChanges(_ prefix: [UInt8], _ client: Client, _ invocation: Invocation) async throws {
            while true {
                var request = KeyRange.prefix(prefix).rangeRequest
                request.sortTarget = .create
                request.sortOrder = .ascend
                request.limit = 1
                let response = try await client.call(.range, request)
                let next = Watch.revision(after: response.header.revision)
                guard let leader = response.kvs.first else {
                    var arrival = Watch(client: client, range: .prefix(prefix), revision: next)
                    try await arrival.run { message in
                        !message.events.contains { $0.type == .put } && !message.canceled
                    }
                    continue
                }
                let current = Etcdserverpb_RangeResponse.with {
                    $0.header = response.header
                    $0.kvs = [leader]
                    $0.count = response.count
                }
                try invocation.printer.print(range: current)
                var watch = Watch(client: client, range: KeyRange(key: Array(leader.key)), revision: next)
                try await watch.run { message in
                    for event in message.events {
                        guard event.type == .put else { return false }
                        let update = Etcdserverpb_RangeResponse.with {
                            $0.header = message.header
                            $0.kvs = [event.kv]
                        }
                        try invocation.printer.print(range: update)
                    }
                    return !message.canceled
                }
            }
        }

        private static func usageError(_ text: String) -> CommandError { CommandError(v3: text, status: CommandError.badUsage) }
    }
}

extension V3.Session {
    /// Keeps the session alive until an interrupt, then closes it. Throws if the lease expires first.
    fileprivate func hold(untilInterrupted context: ControlContext, orFailWith text: String) async throws {
        let session = self
        let isInterrupted = try await V3.race(
            {
                await context.waitForInterrupt()
                return true
            },
            {
                try await session.keepAlive()
                return false
            })
        guard isInterrupted else { throw CommandError(v3: text) }
        try await close()
    }
}
