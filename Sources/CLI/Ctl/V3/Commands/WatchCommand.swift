import EtcdProto
import GoCompat
import NIOPosix
import OperatorText

/// The v3 `watch` command: prints events as they arrive, and optionally runs a program for each.
extension V3 {
    enum WatchCommand {
        /// A watch and the program to run for each of its events.
        struct WatchJob: Sendable {
            var watch: Watch
            let program: [String]

            /// Runs until the server cancels the watch.
            ///
            /// - Throws: `CommandError` if the program fails.
            mutating func run(_ invocation: Invocation, requestsProgress: Bool = false) async throws {
                let program = program
                try await watch.run(requestsProgress: requestsProgress) { message in
                    if message.canceled {
                        invocation.console.errorLine("watch was canceled (\(Watch.reason(ofCancellation: message)))")
                    } else if message.events.isEmpty {
                        invocation.console.line("progress notify: \(message.header.revision)")
                    }
                    try invocation.printer.print(watch: message)
                    guard !program.isEmpty else { return true }
                    for event in message.events {
                        try await Self.start(program, event, revision: message.header.revision, invocation)
                    }
                    return true
                }
            }

            /// Runs as one of the concurrent watches of interactive mode. The task returns a job that resumes after the
            /// last event.
            func runInBackground(_ invocation: Invocation, requestsProgress: Bool = false) -> Task<WatchJob, Never> {
                Task {
                    var job = self
                    do {
                        try await job.run(invocation, requestsProgress: requestsProgress)
                    } catch let failure as CommandError {
                        invocation.console.err(failure.text)
                    } catch {
                        if !Task.isCancelled { invocation.console.errorLine("Error: \(error)") }
                    }
                    return job
                }
            }

            private static func start(
                _ program: [String], _ event: Mvccpb_Event, revision: Int64, _ invocation: Invocation
            )
                async throws
            {
                let pair = event.kv
                var environment = invocation.context.environment
                environment["ETCD_WATCH_REVISION"] = String(revision)
                environment["ETCD_WATCH_EVENT_TYPE"] = GoFormat.quoted(Printer.name(ofEvent: event))
                environment["ETCD_WATCH_KEY"] = GoFormat.quoted(Array(pair.key))
                environment["ETCD_WATCH_VALUE"] = GoFormat.quoted(Array(pair.value))
                if let failure = await ChildProcess.run(program, environment: environment) {
                    throw CommandError(lines: "command \(GoFormat.quoted(list: program)) error (\(failure.text))")
                }
            }
        }

        @Sendable static func run(_ invocation: Invocation) async throws {
            let environment = invocation.context.environment
            let key = environment["ETCDCTL_WATCH_KEY"] ?? ""
            let end = environment["ETCDCTL_WATCH_RANGE_END"] ?? ""
            guard !key.isEmpty || end.isEmpty else {
                throw CommandError(
                    usage: "ETCDCTL_WATCH_KEY is empty but got ETCDCTL_WATCH_RANGE_END=\(GoFormat.quoted(end))")
            }
            if invocation.flags.bool("interactive") { return try await runInteractively(invocation) }
            var job = try makeJob(invocation.words, environment, client: await invocation.connect())
            try await job.run(invocation)
            throw CommandError(v3: "watch is canceled by the server", status: CommandError.interrupted)
        }

        static func makeJob(
            _ words: ParsedWords, _ environment: [String: String], client: Client
        ) throws(CommandError) -> WatchJob {
            var keys: [[UInt8]] = words.flags.arguments.prefix(words.operandsBeforeDashes ?? .max).map(ByteText.bytes)
            let program = Array(words.flags.arguments.dropFirst(keys.count))
            guard words.operandsBeforeDashes == nil || !program.isEmpty else {
                throw CommandError(usage: "bad number of arguments (found separator --, but no commands)")
            }
            if let key = environment["ETCDCTL_WATCH_KEY"], !key.isEmpty {
                guard keys.isEmpty else {
                    throw CommandError(usage: "bad number of arguments (found conflicting environment key)")
                }
                keys = [key, environment["ETCDCTL_WATCH_RANGE_END"] ?? ""].filter { !$0.isEmpty }.map(ByteText.bytes)
            }
            guard let key = keys.first else { throw CommandError(usage: "bad number of arguments") }
            let isPrefix = words.flags.bool("prefix")
            guard !isPrefix || keys.count != 2 else {
                throw CommandError(usage: "`range_end` and `--prefix` are mutually exclusive")
            }
            let range = isPrefix ? KeyRange.prefix(key) : KeyRange(key: key, end: keys.count == 2 ? keys[1] : [])
            return WatchJob(
                watch: Watch(
                    client: client, range: range, includesPrevious: words.flags.bool("prev-kv"),
                    reportsProgress: words.flags.bool("progress-notify"),
                    revision: max(words.flags.int("rev"), 0)),
                program: program)
        }

        /// Reads commands from stdin: `watch` with its flags, and `progress`, which applies to every watch.
        private static func runInteractively(_ invocation: Invocation) async throws {
            let client = try await invocation.connect()
            let console = invocation.console
            var running: [Task<WatchJob, Never>] = []
            defer { for watch in running { watch.cancel() } }
            while true {
                // Reading stdin blocks.
                let input = try await NIOThreadPool.singleton.runIfActive { try console.readCompleteLine() }
                guard let input else {
                    throw CommandError(v3: "Error reading watch request line: EOF", status: CommandError.invalidInput)
                }
                let words = try InputLine.words(of: input)
                let line = String(decoding: input, as: UTF8.self)
                switch words.first.map({ String(decoding: $0, as: UTF8.self) }) {
                case nil: console.errorLine("Invalid command: \(line) (watch and progress supported)")
                case "watch":
                    guard words.count > 1 || !(invocation.context.environment["ETCDCTL_WATCH_KEY"] ?? "").isEmpty else {
                        console.errorLine("Invalid command \(line) (command type or key is not provided)")
                        continue
                    }
                    let texts = words.dropFirst().map { ByteText.text($0) }
                    do {
                        let parsed = try LongFlagParser(flags: CommandTable.watchFlags).parse(texts)
                        let job = try makeJob(parsed, invocation.context.environment, client: client)
                        running.append(job.runInBackground(invocation))
                    } catch let error as FlagError {
                        throw CommandError(usage: error.text)
                    }
                case "progress":
                    // Each watch restarts with the request on the same stream, so that the notification follows all
                    // earlier events.
                    for (index, task) in running.enumerated() {
                        task.cancel()
                        running[index] = await task.value.runInBackground(invocation, requestsProgress: true)
                    }
                default: console.errorLine("Invalid command \(line) (only support watch)")
                }
            }
        }
    }
}
