import ArgumentParser
import EtcdClient
import HTTPTransport
import OperatorText
import ProcessSupport
import TLS

import enum GoCompat.Blanks

/// The options that reach a server, with etcdctl's names and environment variables.
struct ConnectionOptions: ParsableArguments {
    @Option(
        help: ArgumentHelp(
            "The members, separated by commas. Defaults to ETCDCTL_ENDPOINTS or 127.0.0.1:2379.",
            valueName: "urls"))
    var endpoints: String?

    @Option(help: ArgumentHelp("The CAs that verify the server. Defaults to ETCDCTL_CACERT.", valueName: "file"))
    var cacert: String?

    @Option(help: ArgumentHelp("The client certificate. Defaults to ETCDCTL_CERT.", valueName: "file"))
    var cert: String?

    @Option(help: ArgumentHelp("The key of the client certificate. Defaults to ETCDCTL_KEY.", valueName: "file"))
    var key: String?

    @Flag(
        name: .customLong("insecure-skip-tls-verify"),
        help: "Accept any server certificate. Defaults to ETCDCTL_INSECURE_SKIP_TLS_VERIFY.")
    var trustsAnyServer = false

    @Option(help: "NAME or NAME:PASSWORD. Defaults to ETCDCTL_USER.")
    var user: String?

    @Option(help: "The user's password. Defaults to ETCDCTL_PASSWORD, which other users of the host cannot see.")
    var password: String?

    /// Like `etclitectl`, reads the variables of API 2 after those of API 3.
    private func variable(_ names: String...) throws -> String? {
        let environment = ProcessArguments.environment
        for name in names.map({ "ETCDCTL_" + $0 }) {
            guard let value = environment[name], !value.isEmpty else { continue }
            guard ByteText.isPlain(value) else { throw ValidationError(ByteText.rejection(of: name)) }
            return value
        }
        return nil
    }

    /// The settings that turn TLS on for an endpoint without a scheme.
    private func givenTLS() throws -> TLSSettings {
        var tls = TLSSettings()
        tls.trustedCAFile = try cacert ?? variable("CACERT")
        tls.certificateFile = try cert ?? variable("CERT")
        tls.keyFile = try key ?? variable("KEY")
        tls.trustsAnyServer = try trustsAnyServer || variable("INSECURE_SKIP_TLS_VERIFY") == "true"
        return tls
    }

    func tls() throws -> TLSSettings {
        var tls = try givenTLS()
        if try urls().contains(where: \.isEncrypted) {
            tls.trustedCAFile = try tls.trustedCAFile ?? variable("CA_FILE")
            tls.certificateFile = try tls.certificateFile ?? variable("CERT_FILE")
            tls.keyFile = try tls.keyFile ?? variable("KEY_FILE")
        }
        guard (tls.certificateFile == nil) == (tls.keyFile == nil) else {
            throw ValidationError("give both --cert and --key")
        }
        return tls
    }

    /// At least one.
    func urls() throws -> [HTTPURL] {
        let scheme = try givenTLS() == TLSSettings() ? "http://" : "https://"
        let texts = try Blanks.endpoints(endpoints ?? variable("ENDPOINTS", "ENDPOINT", "PEERS") ?? "127.0.0.1:2379")
        guard !texts.isEmpty else { throw ValidationError("--endpoints must not be empty") }
        return try texts.map { try HTTPURL(parsing: ($0.contains("://") ? "" : scheme) + $0) }
    }

    func credentials() throws -> (name: String, password: String)? {
        guard let user = try user ?? variable("USER", "USERNAME") else { return nil }
        if let password = try password ?? variable("PASSWORD") { return (user, password) }
        guard let colon = user.firstIndex(of: ":") else {
            throw ValidationError("--user needs a password; set ETCDCTL_PASSWORD")
        }
        return (String(user[..<colon]), String(user[colon...].dropFirst()))
    }
}
