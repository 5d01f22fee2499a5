import GoCompat
import OperatorText

/// The arguments and variables that may be any bytes: keys, values, and the words of a program to run. Their commands
/// convert them with `ByteText.bytes`. All others must be UTF-8, because they would name another file or user.
enum ByteArguments {
    /// The commands all of whose operands may be any bytes, in both APIs.
    private static let commands: Set<String> = [
        "get", "put", "del", "watch", "lock", "elect", "set", "mk", "update", "rm", "ls", "mkdir", "setdir",
        "updatedir",
        "rmdir", "exec-watch", "history", "diff", "du", "revert", "dump",
    ]
    /// In these, the operands after the name of the role.
    private static let roleCommands: Set<String> = ["role grant-permission", "role revoke-permission"]
    private static let flags: Set<String> = ["with-value", "swap-with-value", "prefix", "dest-prefix", "exclude"]

    /// - Parameter path: The name of the command, after that of its group.
    static func check(_ parsed: ParsedFlags, of path: String) throws(CommandError) {
        try check(flagsOf: parsed)
        let names = parsed.arguments.prefix(commands.contains(path) ? 0 : roleCommands.contains(path) ? 1 : .max)
        guard names.allSatisfy(ByteText.isPlain) else { throw rejection(of: "an argument of \(path)") }
    }

    static func check(flagsOf parsed: ParsedFlags) throws(CommandError) {
        for name in parsed.given.subtracting(flags).sorted()
        where !([parsed.string(name)] + parsed.list(name)).allSatisfy(ByteText.isPlain) {
            throw rejection(of: "the value of --\(name)")
        }
    }

    static func check(_ environment: [String: String]) throws(CommandError) {
        for (name, value) in environment
        where name.hasPrefix("ETCDCTL_") && !name.hasPrefix("ETCDCTL_WATCH_") && !ByteText.isPlain(value) {
            throw rejection(of: name)
        }
    }

    private static func rejection(of subject: String) -> CommandError {
        CommandError(v3: ByteText.rejection(of: subject))
    }
}
