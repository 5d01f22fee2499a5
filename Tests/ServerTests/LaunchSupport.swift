import Logging

@testable import Server

extension HostEnvironment {
    /// An in-memory host with the given files, directories, host names and local addresses.
    static func memory(
        files: [String: String] = [:], directories: [String: [String]] = [:], hosts: [String: String] = [:],
        addresses: Set<String> = ["127.0.0.1"], defaultAddress: String? = nil, descriptors: UInt64 = 1024,
        modes: [String: UInt32] = [:]
    ) -> HostEnvironment {
        HostEnvironment(
            readFile: { path in files[path].map { .bytes(Array($0.utf8)) } ?? .failed("no such file or directory") },
            list: { directory in directories[directory].map { .names($0) } ?? .missing },
            mode: { modes[$0] },
            resolve: { hosts[$0] },
            isLocalAddress: { addresses.contains($0) },
            defaultAddress: { defaultAddress },
            fileDescriptorLimit: { descriptors })
    }
}

/// The result of `launch` in a comparable form, with timestamps removed from log lines.
struct LaunchResult {
    var code: Int32?
    var stdout = ""
    var stderr = ""
    var configuration = ServerConfiguration()
    var notices: [String] = []

    init(
        _ arguments: [String], environment: [String: String] = [:], hostEnvironment: HostEnvironment = .memory()
    ) {
        switch launch(arguments: arguments, environment: environment, hostEnvironment: hostEnvironment) {
        case .run(let configuration, let notices):
            self.configuration = configuration
            self.notices = notices.map { "\(Self.letter($0.level)) | \($0.label): \($0.text)" }
        case .exit(let code, let stdout, let stderr):
            self.code = code
            self.stdout = stdout
            self.stderr = stderr
        }
    }

    /// The lines on standard error, without the 27-character timestamp of log lines.
    var lines: [String] {
        stderr.split(separator: "\n").map { line in
            let rest = line.dropFirst(27)
            return rest.dropFirst().hasPrefix(" | ") ? String(rest) : String(line)
        }
    }

    /// The log line for a fatal configuration error.
    static func fatal(_ reason: String) -> String {
        "C | etcdmain: \(reason)\(reason.hasSuffix(".") ? "" : ".") For the flags and their meaning, run: etclite --help"
    }

    /// etcd's log line for a flag verification error.
    static func verifying(_ reason: String) -> String {
        "E | etcdmain: error verifying flags, \(reason). See 'etclite --help'."
    }

    private static func letter(_ level: Logger.Level) -> String {
        switch level {
        case .trace, .debug: "D"
        case .info: "I"
        case .notice: "N"
        case .warning: "W"
        case .error: "E"
        case .critical: "C"
        }
    }
}
