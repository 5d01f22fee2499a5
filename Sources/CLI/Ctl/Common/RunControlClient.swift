import HTTPTransport
import NIOCore
import NIOPosix
import Synchronization

#if canImport(Glibc)
    import Glibc
#elseif canImport(Musl)
    import Musl
#endif

/// Runs one etclitectl command line on the process's standard streams.
///
/// - Parameter arguments: The command line, including the program name.
/// - Returns: The exit status.
package func runControlClient(arguments: [String], environment: [String: String]) async -> Int32 {
    // The event loop lives until the process exits, because a cancelled call may still schedule work on it.
    NIOSingletons.groupLoopCountSuggestion = 1
    let loop = MultiThreadedEventLoopGroup.singleton.next()
    let isCalledEtcdctl = arguments.first?.split(separator: "/").last == "etcdctl"
    let context = ControlContext(
        environment: environment,
        console: .standard(style: isCalledEtcdctl ? .plain : OutputStyle(of: STDOUT_FILENO, environment: environment)),
        http: HTTPClient(eventLoop: loop),
        exitOnInterrupt: { signal(SIGINT) { _ in _exit(0) } }, waitForInterrupt: waitForInterrupt)
    return await CommandLineRunner(context: context).run(arguments)
}

private let isInterrupted = Atomic<Bool>(false)

/// Waits for SIGINT or SIGTERM. From this call on, those signals only set a flag.
@Sendable private func waitForInterrupt() async {
    // This load initializes the lazy global before a signal handler can access it.
    guard !isInterrupted.load(ordering: .relaxed) else { return }
    for number in [SIGINT, SIGTERM] { signal(number) { _ in isInterrupted.store(true, ordering: .relaxed) } }
    while !isInterrupted.load(ordering: .relaxed), !Task.isCancelled { try? await Task.sleep(for: .milliseconds(50)) }
}
