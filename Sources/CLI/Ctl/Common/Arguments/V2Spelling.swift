import TLS

/// Translates the global options of API 2 for the commands of API 3.
enum V2Spelling {
    private static let flags = [
        "output": "--write-out", "o": "--write-out", "discovery-srv": "--discovery-srv", "D": "--discovery-srv",
        "peers": "--endpoints", "C": "--endpoints", "endpoint": "--endpoints", "endpoints": "--endpoints",
        "cert-file": "--cert",
        "key-file": "--key", "ca-file": "--cacert", "username": "--user", "u": "--user", "timeout": "--dial-timeout",
        "total-timeout": "--command-timeout", "json": "--write-out=json", "debug": "--debug",
        "insecure-discovery": "--insecure-discovery",
    ]
    private static let variables = [("ENDPOINT", "ENDPOINTS"), ("PEERS", "ENDPOINTS"), ("USERNAME", "USER")]

    /// Replaces the global flags of API 2, and `--json`, with their equivalents. The values of flags stay as they are.
    static func translated(_ words: [String], extra: [Command] = []) -> [String] {
        var result = [String]()
        var rest = words[...]
        while let word = rest.first, word != "--" {
            rest.removeFirst()
            let flag = word.prefix { $0 != "=" }
            let name = word.hasPrefix("-") ? String(flag.drop { $0 == "-" }) : ""
            guard name != "no-sync" else { continue }
            result.append(flags[name].map { $0 + word.dropFirst(flag.count) } ?? word)
            if flag == word, V3.Runner.takesValue(name, extra: extra), let value = rest.popFirst() {
                result.append(value)
            }
        }
        return result + rest
    }

    static func translated(_ environment: [String: String]) -> [String: String] {
        var translated = environment
        for (old, new) in variables where translated["ETCDCTL_" + new] ?? "" == "" {
            translated["ETCDCTL_" + new] = environment["ETCDCTL_" + old]
        }
        return translated
    }

    /// Adds the files of API 2's variables where the settings have none. Only for a connection that uses TLS anyway:
    /// in neither API of etcdctl do these variables turn it on.
    static func completed(_ settings: TLSSettings, from environment: [String: String]) -> TLSSettings {
        func file(_ name: String) -> String? { environment["ETCDCTL_" + name].flatMap { $0.isEmpty ? nil : $0 } }
        var completed = settings
        completed.certificateFile = settings.certificateFile ?? file("CERT_FILE")
        completed.keyFile = settings.keyFile ?? file("KEY_FILE")
        completed.trustedCAFile = settings.trustedCAFile ?? file("CA_FILE")
        return completed
    }
}
