import Discovery
import HTTPTransport
import NIOPosix
import Synchronization
import WriteCtl

@testable import Ctl

/// The output and exit status of a command line.
struct Outcome: Equatable {
    var out = ""
    var err = ""
    var status: Int32 = 0
}

/// Runs one command line, by default with API 2, and collects its output. The default timeouts are too long to expire
/// on a busy machine. `words` can override them, because the last occurrence of a flag wins.
func etcdctl(
    _ words: [String], flags: [String] = ["--timeout", "60s", "--total-timeout", "60s"], input: String = "",
    password: String? = nil, environment: [String: String] = [:], style: OutputStyle = .plain,
    kubeadmDirectory: String = "/nonexistent", program: String = "etcdctl",
    findTargets: @escaping @Sendable (String) throws -> [ServiceDiscovery.Target] = { _ in [] },
    onError: @escaping @Sendable () -> Void = {}
) async -> Outcome {
    let collected = Collected()
    let rest = Mutex(Array(input.utf8)[...])
    let console = Console(
        out: { text in collected.outcome.withLock { $0.out += text } },
        err: { text in
            collected.outcome.withLock { $0.err += text }
            onError()
        },
        readInput: { Array(input.utf8) },
        readPassword: { _ in password }, style: style,
        readInputLine: { _ in
            rest.withLock { rest in
                let end = rest.firstIndex(of: UInt8(ascii: "\n")).map { $0 + 1 } ?? rest.endIndex
                defer { rest = rest[end...] }
                return Array(rest[..<end])
            }
        })
    let context = ControlContext(
        extraCommands: OwnCommands.all,
        environment: environment.merging(["ETCDCTL_API": "2"]) { one, _ in one }, console: console,
        http: HTTPClient(eventLoop: MultiThreadedEventLoopGroup.singleton.next()),
        kubeadm: KubeadmCertificates(directory: kubeadmDirectory), exitOnInterrupt: {},
        findTargets: { domain, _ in try findTargets(domain) })
    let status = await CommandLineRunner(context: context).run(["/usr/bin/\(program)"] + flags + words)
    return collected.outcome.withLock { outcome in
        outcome.status = status
        return outcome
    }
}

/// Runs one command line with API 3, with a timeout that is too long to expire on a busy machine.
func etcdctl3(_ words: [String], input: String = "", password: String? = nil, environment: [String: String] = [:]) async
    -> Outcome
{
    await etcdctl(
        words, flags: ["--command-timeout", "60s"], input: input, password: password,
        environment: environment.merging(["ETCDCTL_API": "3"]) { one, _ in one })
}

private final class Collected: Sendable {
    let outcome = Mutex(Outcome())
}

/// A `/v2/members` response with one member for each client URL.
func memberList(_ urls: String...) -> StubServer.StubResponse {
    let members = urls.enumerated().map { offset, url in
        #"{"id":"a\#(offset)","name":"m\#(offset)","peerURLs":["http://p\#(offset):2380"],"clientURLs":["\#(url)"]}"#
    }
    return .json(200, #"{"members":[\#(members.joined(separator: ","))]}"#)
}

/// A `/v2/keys` response, as etcd writes it.
func nodeResponse(
    _ action: String = "set", value: String = "v", previous: String? = nil, index: Int = 7
) -> StubServer.StubResponse {
    let before =
        previous.map { #","prevNode":{"key":"/k","value":"\#($0)","modifiedIndex":3,"createdIndex":3}"# } ?? ""
    let node = #"{"key":"/k","value":"\#(value)","modifiedIndex":\#(index),"createdIndex":\#(index)}"#
    return .json(200, #"{"action":"\#(action)","node":\#(node)\#(before)}"# + "\n", index: index)
}
