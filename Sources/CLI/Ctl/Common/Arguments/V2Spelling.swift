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
    private static let variables = [
        ("ENDPOINT", "ENDPOINTS"), ("PEERS", "ENDPOINTS"), ("CERT_FILE", "CERT"), ("KEY_FILE", "KEY"),
        ("CA_FILE", "CACERT"),
        ("USERNAME", "USER"),
    ]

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
}
