import Glibc
import HTTPTransport
import NIOCore
import NIOHTTP1
import NIOPosix

/// A bounded pool of connections to the members. Confined to the proxy's event loop.
final class MemberConnectionPool {
    enum PoolError: Error {
        /// A local limit was reached; the member is not at fault.
        case tooMany
        case failed(String)
    }

    private let configuration: ProxyConfiguration
    private let loop: any EventLoop
    private let http: HTTPClient
    /// Idle connections by URL, most recently used last.
    private var idle: [String: [MemberConnection]] = [:]
    /// All connections: idle, in use or being dialled.
    private var all: [ObjectIdentifier: MemberConnection] = [:]
    private var timer: RepeatedTask?

    init(_ configuration: ProxyConfiguration, http: HTTPClient, loop: any EventLoop) {
        self.configuration = configuration
        self.http = http
        self.loop = loop
    }

    /// - Parameter completion: Called asynchronously on the event loop.
    func connect(to url: HTTPURL, completion: @escaping (Result<MemberConnection, PoolError>) -> Void) {
        let bound = NIOLoopBound(completion, eventLoop: loop)
        if let pooled = idle[url.text]?.popLast() {
            let boundConnection = NIOLoopBound(pooled, eventLoop: loop)
            return loop.execute { bound.value(.success(boundConnection.value)) }
        }
        if all.count >= configuration.maxConnections { closeOldestIdle() }
        guard all.count < configuration.maxConnections else { return loop.execute { bound.value(.failure(.tooMany)) } }
        dial(url, completion: bound)
    }

    /// Returns a connection to the pool after a complete response.
    func release(_ connection: MemberConnection) {
        let idleCount = idle[connection.url.text]?.count ?? 0
        guard connection.isReusable, idleCount < ProxyConfiguration.maxIdleConnections else { return connection.close() }
        connection.idleSince = .now()
        idle[connection.url.text, default: []].append(connection)
        connection.becomeIdle()
        startTimer()
    }

    /// Closes the idle connections to all other URLs.
    func retainIdle(only urls: [String]) {
        for (url, connections) in idle where !urls.contains(url) {
            for connection in connections { connection.close() }
            idle[url] = nil
        }
    }

    func close() {
        timer?.cancel()
        timer = nil
        for connection in all.values { connection.close() }
    }

    private func dial(_ url: HTTPURL, completion: NIOLoopBound<(Result<MemberConnection, PoolError>) -> Void>) {
        let connections = NIOLoopBound(self, eventLoop: loop)
        let connection = MemberConnection(url, configuration) { connections.value.remove($0) }
        all[ObjectIdentifier(connection)] = connection
        let boundConnection = NIOLoopBound(connection, eventLoop: loop)
        http.dial(url, timeout: configuration.dialTimeout) { bootstrap in
            bootstrap.channelOption(.maxMessagesPerRead, value: 1)
                .channelOption(.recvAllocator, value: FixedSizeRecvByteBufferAllocator(capacity: ProxyConfiguration.chunkBytes))
                .channelOption(.socketOption(.so_keepalive), value: 1)
        } initialize: { channel in
            try channel.pipeline.syncOperations.addHandler(boundConnection.value)
        }.whenComplete { result in
            switch result {
            case .success(let channel):
                connections.value.prepare(channel, to: url)
                completion.value(.success(boundConnection.value))
            case .failure(let error):
                connections.value.remove(boundConnection.value)
                let isLocalLimit = [EMFILE, ENFILE, ENOBUFS, ENOMEM].contains((error as? IOError)?.errnoCode)
                completion.value(
                    .failure(isLocalLimit ? .tooMany : .failed(HTTPClientError(dialling: error, to: url).description)))
            }
        }
    }

    /// Switches to on-demand reads. Setting the options fails only if the channel is already closed.
    private func prepare(_ channel: any Channel, to url: HTTPURL) {
        try? channel.syncOptions?.setOption(.autoRead, value: false)
        if case .host = url.address { channel.limitPeerUnresponsiveness() }
    }

    private func remove(_ connection: MemberConnection) {
        all[ObjectIdentifier(connection)] = nil
        guard let index = idle[connection.url.text]?.firstIndex(where: { $0 === connection }) else { return }
        idle[connection.url.text]?.remove(at: index)
    }

    private func closeOldestIdle() {
        idle.values.compactMap(\.first).min { $0.idleSince < $1.idleSince }?.close()
    }

    private func startTimer() {
        guard timer == nil else { return }
        let connections = NIOLoopBound(self, eventLoop: loop)
        timer = loop.scheduleRepeatedTask(initialDelay: .seconds(30), delay: .seconds(30)) { task in
            let connections = connections.value
            let limit = NIODeadline.now() - .seconds(ProxyConfiguration.maxIdleSeconds)
            for connection in connections.idle.values.joined() where connection.idleSince < limit { connection.close() }
            guard connections.idle.values.allSatisfy(\.isEmpty) else { return }
            connections.timer = nil
            task.cancel()
        }
    }
}
