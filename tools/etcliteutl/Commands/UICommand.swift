import ArgumentParser
import Glibc
import HTTPTransport
import Kubernetes
import NIOCore
import NIOPosix
import ProcessSupport
import Recovery
import StorageFiles

struct UICommand: ParsableCommand, Sendable {
    static let configuration = CommandConfiguration(
        commandName: "ui", abstract: "Browse the keys and their history in a web browser.",
        discussion: """
            Serves one read-only page on 127.0.0.1 until it is interrupted, and prints its address. The address contains a random \
            token. Anyone who has it and can connect to this machine's loopback interface can read every key and value.
            """
    ).withExamples("/var/lib/etclite", "/mnt/archive --port 8080")

    @OptionGroup var location: SourceOptions

    @Option(help: "The port to listen on (default: any free one).")
    var port: UInt16?

    @Option(help: "The --etcd-prefix of kube-apiserver.")
    var etcdPrefix = ObjectKey.defaultPrefix

    func validate() throws { _ = try location.arguments() }

    func run() throws {
        let loop = MultiThreadedEventLoopGroup(numberOfThreads: 1).next()
        let token = UIResponder.makeToken()
        let listener = try loop.submit { [self] in
            let shown = UISource(files: location.files(), layout: ObjectLayout(prefix: etcdPrefix))
            let responder = try UIResponder(source: shown, token: token)
            var limits = HTTPServerLimits()
            limits.maxConnections = 256
            limits.maxBodyBytes = 0
            return NIOLoopBound(Listener(responder: responder, limits: limits, loop: loop), eventLoop: loop)
        }.wait()
        ProgressPrinter.stop()
        let requested = Int(port ?? 0)
        do {
            let bound = try loop.flatSubmit { listener.value.bind(.tcp(host: "127.0.0.1", port: requested)) }.wait()
            Output.print("http://127.0.0.1:\(bound ?? requested)/\(token)/")
        } catch let error as IOError {
            let reason = FileOperations.errorText(error.errnoCode)
            throw StorageError.failed("cannot listen on 127.0.0.1:\(requested): \(reason); choose another --port")
        }
        Output.standardError("Open this address in a browser. Press Ctrl-C to stop.")
        withExtendedLifetime(listener) { while true { pause() } }
    }
}
