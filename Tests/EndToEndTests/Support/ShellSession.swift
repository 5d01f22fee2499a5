import Foundation
import Testing

/// Runs command lines in a test's directory, with the three programs on the path.
struct ShellSession {
    let testDir: TestDirectory
    var variables: [String: String] = [:]

    /// - Parameter port: The default endpoint.
    init(in testDir: TestDirectory, port: UInt16) {
        self.testDir = testDir
        let programs = URL(fileURLWithPath: Program.client).deletingLastPathComponent().path
        variables = [
            "PATH": "\(programs):\(ProcessInfo.processInfo.environment["PATH"] ?? "")", "TMPDIR": testDir.path,
            "ETCDCTL_ENDPOINTS": "127.0.0.1:\(port)", "ETCDCTL_COMMAND_TIMEOUT": "60s",
        ]
    }

    func run(_ line: String) throws -> Run {
        try Run("sh", ["-ec", "cd \"$0\"; " + line, testDir.path], environment: variables, seconds: 300)
    }

    /// The output of a line that must succeed.
    @discardableResult
    func callAsFunction(_ line: String) throws -> String {
        let result = try run(line)
        guard result.succeeded else { throw Failure("\(line): \(result.text)") }
        return result.text
    }

    func expect(
        _ line: String, exits code: Int32, saying text: String, sourceLocation: SourceLocation = #_sourceLocation
    ) throws {
        let result = try run(line)
        #expect(
            result.termination == .exit(code) && result.text.contains(text), "\(line): \(result.text)",
            sourceLocation: sourceLocation)
    }

    func write(_ text: String, to name: String) throws { try Files.write(Array(text.utf8), to: testDir(name)) }
}
