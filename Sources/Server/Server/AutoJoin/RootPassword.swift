import APICommon
import Auth
import GoCompat
import Logging
import NIOCore
import OperatorText
import ReplicaCore
import ReplicaRuntime
import StorageFiles

/// `--initial-root-password-file`: turns v3 authentication on in a cluster that is being bootstrapped. See
/// docs/architecture/auto-join.md#the-root-password.
struct RootPassword: Sendable {
    /// Has a new salt, so no stored user has it yet.
    private let hash: AuthName

    /// Restored data may have authentication on, and then only a root may change users.
    private static let requester = Requester(user: BuiltIn.root, address: Array("founding".utf8))

    /// Reads the file. Returns nil without the flag, and for a member that is no longer provisional.
    static func read(_ configuration: ServerConfiguration, for directory: DataDirectory, cost: Int)
        throws(StartupError) -> RootPassword?
    {
        guard BootstrapStage(of: directory) == .provisional, let password = try text(configuration) else { return nil }
        guard let hash = PasswordHash(cost: cost).make(password) else { throw unusable(configuration.rootPasswordFile) }
        return RootPassword(hash: hash)
    }

    /// The contents of the file; nil without the flag.
    static func text(_ configuration: ServerConfiguration) throws(StartupError) -> [UInt8]? {
        let path = configuration.rootPasswordFile
        guard !path.isEmpty else { return nil }
        let subject = "--initial-root-password-file: \(path)"
        guard let password = FileOperations.readSmallFile(path) else {
            throw .fatal("\(subject) cannot be read; check its path and its permissions")
        }
        // Of the clients that read the same file or Secret, some would send the line break and some would not.
        guard !password.contains(UInt8(ascii: "\n")) else {
            throw .fatal("\(subject) contains a line break; write it without one, as `printf %s PASSWORD` does")
        }
        guard !password.isEmpty, PasswordHash.rejection(of: password) == nil else { throw unusable(path) }
        // A login carries the password in a protobuf string.
        guard let text = String(validating: password, as: UTF8.self) else {
            throw .fatal("\(subject) is not UTF-8, so no client could log in; save it as UTF-8")
        }
        // Nobody would type the carriage return, the blank or the byte order mark that an editor has left.
        let scalars = text.unicodeScalars
        for (scalar, verb) in [(scalars.first, "begins"), (scalars.last, "ends")] {
            guard let scalar, scalar.properties.isWhitespace || SafeText.isUnsafe(scalar) else { continue }
            throw .fatal(
                "\(subject) \(verb) with the invisible character U+\(GoFormat.hex(UInt64(scalar.value), width: 4)); "
                    + "write the password without it, as `printf %s PASSWORD` does")
        }
        return password
    }

    private static func unusable(_ path: String) -> StartupError {
        .fatal("--initial-root-password-file: \(path) has no usable password; give it 1 to 72 bytes, none of them zero")
    }

    /// Blocks the main thread until the password is in force. The caller must admit no other member before then, so
    /// that a member with peers has nothing to do.
    ///
    /// - Throws: `CancellationError`, or a `StartupError` if the restored users have no room for root.
    func enforce(on replica: ReplicaService, using client: PeerClient) throws {
        guard try !replica.loop.submit({ replica.hasPeers }).wait() else { return }
        var log = WaitLog("the root password is not set yet")
        while let command = try replica.loop.submit({ nextCommand(for: replica.accounts.store.v3) }).wait() {
            switch try client.wait(for: { try await Self.propose(command, to: replica).get() }) {
            case .done: Failpoint.hit("auto-join.root-changed")
            case .rejected(.limitExceeded):
                throw StartupError.fatal(
                    "the restored data has too many users or roles to add root; "
                        + "start without --initial-root-password-file, and delete one")
            case let failure:
                // After a crash, the command may also have met the entries of the previous attempt.
                log.report("\(failure); this member tries again")
                try client.wait { try await Task.sleep(for: WaitLog.pause) }
            }
        }
        Logger(label: "auto-join").notice("root has the password of --initial-root-password-file")
    }

    /// The next step towards a root with this password and authentication on; nil once that is reached.
    private func nextCommand(for store: V3AuthStore) -> V3AuthCommand? {
        let name = BuiltIn.root
        guard let root = store.user(name) else { return .addUser(name, password: hash) }
        // A user that was added without a password cannot get one.
        guard root.password != nil else { return store.isEnabled ? .disable : .deleteUser(name) }
        guard root.password == hash else { return .changePassword(hash, of: name) }
        guard root.roles.contains(name) else { return .grantRole(name, to: name) }
        return store.isEnabled ? nil : .enable
    }

    private static func propose(_ command: V3AuthCommand, to replica: ReplicaService)
        -> EventLoopFuture<V3AuthChangeResult>
    {
        let result = replica.loop.makePromise(of: V3AuthChangeResult.self)
        replica.loop.execute { replica.accounts.change(command, client: requester.client) { result.succeed($0) } }
        return result.futureResult
    }
}

extension ServerConfiguration {
    /// Empty for none.
    var rootPasswordFile: String { settings.text("initial-root-password-file") }
}

extension ReplicaService {
    /// An operator who adds the flag to an existing cluster may think that it is protected. Called on the loop.
    func warnIfOpen(despite configuration: ServerConfiguration) {
        guard !configuration.rootPasswordFile.isEmpty, !accounts.store.v3.isEnabled else { return }
        Logger(label: "auto-join").warning(
            """
            v3 authentication is OFF: --initial-root-password-file acts only when --auto-join founds a cluster. \
            To turn it on, run: etclitectl user add root && etclitectl auth enable
            """)
    }
}
