import EtcdClient

/// The namespace of the v3 commands.
package enum V3 {
    package typealias Client = V3Client
    package typealias Endpoint = V3Endpoint
    package typealias CallError = V3CallError
}

extension V3Client {
    /// Returns a client that acts as this user, if there is one. A failure has etcdctl's exit status.
    package func authenticated(as user: V3.Credentials?) async throws -> V3Client {
        guard let user else { return self }
        do { return try await loggedIn(as: user) } catch let failure as V3CallError {
            throw CommandError(v3: failure.description, status: CommandError.badConnection)
        }
    }
}
