import EtcdProto
import SwiftProtobuf

/// The `lock` command: holds a named lock until Ctrl-C, or while a program runs.
extension V3 {
    enum LockCommand {
        @Sendable static func run(_ invocation: Invocation) async throws {
            guard let name = invocation.arguments.first else {
                throw CommandError(usage: "lock takes a lock name argument and an optional command to execute")
            }
            let program = Array(invocation.arguments.dropFirst())
            let (client, context) = (try await invocation.connect(), invocation.context)
            let session = try await Session(client, seconds: invocation.flags.int("ttl"))
            do {
                let (key, revision) = try await session.acquire(name, unlessInterrupted: context, orFailWith: "session expired")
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
            let backgroundTasks = [Task { await context.waitForInterrupt() }, Task { _ = try? await session.keepAlive() }]
            let reason = await ChildProcess.run(program, environment: environment)
            for task in backgroundTasks { task.cancel() }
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
                throw CommandError(usage: "elect takes one election name argument and an optional proposal argument")
            }
            guard arguments.count == 2 || listens else { throw CommandError(usage: "no proposal argument but -l not set") }
            guard arguments.count == 1 || !listens else { throw CommandError(usage: "proposal given but -l is set") }
            let client = try await invocation.connect()
            let context = invocation.context
            if listens {
                let prefix = Array("\(arguments[0])/".utf8)
                return try await V3.race(context.waitForInterrupt, { try await printLeaderChanges(prefix, client, invocation) })
            }
            let session = try await Session(client, seconds: sessionSeconds)
            do {
                let (key, _) = try await session.acquire(
                    arguments[0], value: Array(arguments[1].utf8), unlessInterrupted: context, orFailWith: "context canceled")
                try invocation.printer.print(range: await client.call(.range, KeyRange(key: key).rangeRequest))
                try await session.hold(untilInterrupted: context, orFailWith: "elect: session expired")
            } catch {
                try? await session.close()
                throw error
            }
        }

        /// Prints each new leader, and each update of the leader's value.
        private static func printLeaderChanges(_ prefix: [UInt8], _ client: Client, _ invocation: Invocation) async throws {
            while true {
                var request = KeyRange.prefix(prefix).rangeRequest
                request.sortTarget = .create
                request.sortOrder = .ascend
                request.limit = 1
                var response = try await client.call(.range, request)
                let next = Watch.revision(after: response.header.revision)
                guard let leader = response.kvs.first else {
                    var arrival = Watch(client: client, range: .prefix(prefix), revision: next)
                    try await arrival.run { message in
                        !message.events.contains { $0.type == .put } && !message.canceled
                    }
                    continue
                }
                response.kvs = [leader]
                response.more = false
                try invocation.printer.print(range: response)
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
    }
}

extension V3.Session {
    /// Keeps the session alive while it waits for its turn. Throws `text` if the lease expires first.
    fileprivate func acquire(
        _ name: String, value: [UInt8] = [], unlessInterrupted context: ControlContext, orFailWith text: String
    ) async throws -> (key: [UInt8], revision: Int64) {
        try await V3.race(
            { throw CommandError(v3: try await keepAlive(untilInterrupted: context) ? "context canceled" : text) },
            { try await acquire(name, value: value) })
    }

    /// Keeps the session alive until an interrupt, then closes it. Throws if the lease expires first.
    fileprivate func hold(untilInterrupted context: ControlContext, orFailWith text: String) async throws {
        guard try await keepAlive(untilInterrupted: context) else { throw CommandError(v3: text) }
        try await close()
    }

    /// Returns false if the lease expires first.
    private func keepAlive(untilInterrupted context: ControlContext) async throws -> Bool {
        try await V3.race(
            {
                await context.waitForInterrupt()
                return true
            },
            {
                try await keepAlive()
                return false
            })
    }
}
