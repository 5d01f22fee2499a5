import Glibc
import HTTPTransport
import NIOCore
import NIOPosix

/// Runs one command line of etclitectl or etcdutl on the process's standard streams.
///
/// - Parameter arguments: The command line, including the program name.
/// - Returns: The exit status.
package func runControlClient(
    arguments: [String], environment: [String: String], extraCommands: [Command] = [], asEtcdutl: Bool = false
) async -> Int32 {
    // The event loop lives until the process exits, because a cancelled call may still schedule work on it.
    NIOSingletons.groupLoopCountSuggestion = 1
    let loop = MultiThreadedEventLoopGroup.singleton.next()
    let isCalledEtcdctl = arguments.first?.split(separator: "/").last == "etcdctl"
    let context = ControlContext(
        extraCommands: extraCommands, environment: environment,
        console: .standard(style: isCalledEtcdctl ? .plain : OutputStyle(of: STDOUT_FILENO, environment: environment)),
        http: HTTPClient(eventLoop: loop),
        exitOnInterrupt: { signal(SIGINT) { _ in _exit(0) } }, waitForInterrupt: Interrupt.wait)
    return await CommandLineRunner(context: context, isEtcdutl: asEtcdutl).run(arguments)
}
