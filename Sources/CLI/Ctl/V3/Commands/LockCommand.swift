import EtcdProto
import OperatorText
import SwiftProtobuf

/// The `lock` command: holds a named lock until Ctrl-C, or while a program runs.
extension V3 {
    enum LockCommand {
        @Sendable static func run(_ invocation: Invocation) async throws {
            guard let name = invocation.operands.first else {
                throw CommandError(usage: "lock takes a lock name argument and an optional command to execute")
            }
            let program = Array(invocation.arguments.dropFirst())
            let client = try await invocation.connect()
            let context = invocation.context
            let session = try await Session(client, seconds: invocation.flags.int("ttl"))
            do {
                try await session.withTurn(in: name, context: context) { key, state in
                    guard program.isEmpty else {
                        return try await runHoldingLock(program, key, state.header.revision, invocation)
                    }
                    try invocation.printer.print(range: state)
                    await context.waitForInterrupt()
                }
            } catch let expiry as Session.Expired {
                throw CommandError(v3: expiry.description)
            }
        }

        /// Runs the program to its end, even if the lock is lost, as etcdctl does. Ctrl-C reaches the program directly,
        /// and the lock is held until it exits.
        private static func runHoldingLock(
            _ program: [String], _ key: [UInt8], _ revision: Int64, _ invocation: Invocation
        )
            async throws
        {
            var environment = invocation.context.environment
            environment["ETCD_LOCK_KEY"] = environment["ETCD_LOCK_KEY"] ?? ByteText.text(key)
            environment["ETCD_LOCK_REV"] = environment["ETCD_LOCK_REV"] ?? String(revision)
            try Task.checkCancellation()
            let failure = await withTaskCancellationHandler {
                await ChildProcess.run(program, environment: environment)
            } onCancel: {
                invocation.console.errorLine(
                    "Error: session expired: the lease or its key is lost, and another client may hold the lock; "
                        + "the command is still running, so stop it if it must run alone")
            }
            if let failure { throw CommandError(v3: failure.text, status: failure.status) }
        }
    }

    /// The `elect` command: campaigns in a named election, or observes it.
    enum ElectCommand {
        /// etcd's default session TTL.
        private static let sessionSeconds: Int64 = 60

        @Sendable static func run(_ invocation: Invocation) async throws {
            let arguments = invocation.operands
            let listens = invocation.flags.bool("listen")
            guard arguments.count == 1 || arguments.count == 2 else {
                throw CommandError(usage: "elect takes one election name argument and an optional proposal argument")
            }
            guard arguments.count == 2 || listens else {
                throw CommandError(usage: "no proposal argument but -l not set")
            }
            guard arguments.count == 1 || !listens else { throw CommandError(usage: "proposal given but -l is set") }
            let client = try await invocation.connect()
            let context = invocation.context
            if listens {
                let prefix = arguments[0] + [UInt8(ascii: "/")]
                return try await V3.race(
                    context.waitForInterrupt, { try await printLeaderChanges(prefix, client, invocation) })
            }
            let session = try await Session(client, seconds: sessionSeconds)
            do {
                try await session.withTurn(in: arguments[0], value: arguments[1], context: context) {
                    _, state in
                    try invocation.printer.print(range: state)
                    await context.waitForInterrupt()
                }
            } catch let expiry as Session.Expired {
                throw CommandError(v3: "elect: \(expiry)")
            }
        }

        /// Prints each new leader, and each update of the leader's value.
        private static func printLeaderChanges(_ prefix: [UInt8], _ client: Client, _ invocation: Invocation)
            async throws
        {
            while true {
                var request = KeyRange.prefix(prefix).rangeRequest
                request.sortTarget = .create
                request.sortOrder = .ascend
                request.limit = 1
                var response = try await client.call(.range, request, timeout: Client.noTimeout)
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
