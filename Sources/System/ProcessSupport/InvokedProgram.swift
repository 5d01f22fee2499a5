import Glibc

/// The program that the executable was started as.
package enum InvokedProgram: Sendable {
    case server, client, recoveryTool, etcdutl

    /// Decides by the name in `firstArgument` and the names of the symbolic links that it leads to. A user's own link
    /// to `etclitectl` therefore starts the client, although it ends at `etclite`. Any other name starts the server.
    ///
    /// - Parameter searchPath: The value of `PATH`.
    package init(firstArgument: String, searchPath: String) {
        var paths: [String] = []
        var path = locate(firstArgument, in: searchPath)
        // The kernel follows at most 40 links.
        for _ in 0...40 {
            paths.append(path)
            guard let target = linkTarget(path) else { break }
            path = target.hasPrefix("/") ? target : String(path.dropLast(fileName(path).count)) + target
        }
        self =
            paths.compactMap { path in Self.names.first { fileName(path).hasPrefix($0.key) } }.first?.value ?? .server
    }

    /// A suffix is allowed, as in `etcdctl-3.5`.
    private static let names: [String: InvokedProgram] = [
        "etclitectl": .client, "etcdctl": .client, "etcliteutl": .recoveryTool, "etcdutl": .etcdutl,
    ]
}

private func fileName(_ path: String) -> Substring {
    path.split(separator: "/", omittingEmptySubsequences: false).last ?? ""
}

/// The file that a shell runs for `command`.
private func locate(_ command: String, in searchPath: String) -> String {
    if command.contains("/") { return command }
    return searchPath.split(separator: ":").map { "\($0)/\(command)" }.first { access($0, X_OK) == 0 } ?? command
}

private func linkTarget(_ path: String) -> String? {
    var bytes = [CChar](repeating: 0, count: Int(PATH_MAX))
    let count = readlink(path, &bytes, bytes.count)
    return count > 0 ? String(decoding: bytes.prefix(count).map { UInt8(bitPattern: $0) }, as: UTF8.self) : nil
}
