import Glibc
import HTTPTransport
import NIOCore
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
        let loop = loop.assumeIsolated()
        if let pooled = idle[url.text]?.popLast() { return loop.execute { completion(.success(pooled)) } }
        if all.count >= configuration.maxConnections { closeOldestIdle() }
        guard all.count < configuration.maxConnections else { return loop.execute { completion(.failure(.tooMany)) } }
        dial(url, completion: completion)
    }

    /// Returns a connection to the pool after a complete response.
    func release(_ connection: MemberConnection) {
        let idleCount = idle[connection.url.text]?.count ?? 0
        guard connection.isReusable, idleCount < ProxyConfiguration.maxIdleConnections else {
            return connection.close()
        }
        connection.idleSince = .now()
        idle[connection.url.text, default: []].append(connection)
        connection.becomeIdle()
        if timer == nil { timer = loop.repeatTask(every: .seconds(30), closeExpired) }
    }

    /// Closes the idle connections to all other URLs.
    func retainIdle(only urls: [String]) {
        for (url, connections) in idle where !urls.contains(url) {
            for connection in connections { connection.close() }
            idle[url] = nil
        }
    }

    func close() {
        timer.take()?.cancel()
        for connection in all.values { connection.close() }
    }

    private func dial(_ url: HTTPURL, completion: @escaping (Result<MemberConnection, PoolError>) -> Void) {
        let connection = MemberConnection(url, configuration, onClose: remove)
        all[ObjectIdentifier(connection)] = connection
        let boundConnection = NIOLoopBound(connection, eventLoop: loop)
        http.dial(url, timeout: configuration.dialTimeout) { bootstrap in
            bootstrap.channelOption(.maxMessagesPerRead, value: 1)
                .channelOption(
                    .recvAllocator, value: FixedSizeRecvByteBufferAllocator(capacity: ProxyConfiguration.chunkBytes)
                )
                .channelOption(.socketOption(.so_keepalive), value: 1)
        } initialize: { channel in
            try channel.pipeline.syncOperations.addHandler(boundConnection.value)
        }.assumeIsolated().whenComplete { [self] result in
            switch result {
            case .success(let channel):
                // Switch to on-demand reads. Setting the options fails only if the channel is already closed.
                try? channel.syncOptions?.setOption(.autoRead, value: false)
                if case .host = url.address { channel.limitPeerUnresponsiveness() }
                completion(.success(connection))
            case .failure(let error):
                remove(connection)
                let isLocalLimit = [EMFILE, ENFILE, ENOBUFS, ENOMEM].contains((error as? IOError)?.errnoCode)
                completion(
                    .failure(isLocalLimit ? .tooMany : .failed(HTTPClientError(dialling: error, to: url).description)))
            }
        }
    }

    private func remove(_ connection: MemberConnection) {
        all[ObjectIdentifier(connection)] = nil
        idle[connection.url.text]?.removeAll { $0 === connection }
    }

    private func closeOldestIdle() {
        idle.values.compactMap(\.first).min { $0.idleSince < $1.idleSince }?.close()
    }

    private func closeExpired() {
        let limit = NIODeadline.now() - .seconds(ProxyConfiguration.maxIdleSeconds)
        for connection in idle.values.joined() where connection.idleSince < limit { connection.close() }
        if idle.values.allSatisfy(\.isEmpty) { timer.take()?.cancel() }
    }
}
