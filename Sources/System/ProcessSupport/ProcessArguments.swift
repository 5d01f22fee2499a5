import CArguments
import Glibc
import OperatorText

/// The command-line arguments and the variables of the process, as `ByteText`.
package enum ProcessArguments {
    /// The arguments, starting with the program name; nil if even that is missing.
    ///
    /// `CommandLine.arguments` is empty without `/proc`, and after a preloaded library has set a variable.
    package static var all: [String]? {
        var arguments: [String] = []
        while let argument = etclite_argument(CInt(arguments.count)) {
            arguments.append(ByteText.text(bytes(argument)))
        }
        return arguments.isEmpty ? nil : arguments
    }

    /// As with `getenv`, the first value of a repeated name counts.
    package static var environment: [String: String] {
        var variables: [(String, String)] = []
        var entry = environ
        while let text = entry.pointee {
            let parts = bytes(text).split(separator: UInt8(ascii: "="), maxSplits: 1, omittingEmptySubsequences: false)
            if parts.count == 2 { variables.append((ByteText.text(parts[0]), ByteText.text(parts[1]))) }
            entry += 1
        }
        return Dictionary(variables) { first, _ in first }
    }

    private static func bytes(_ text: UnsafePointer<CChar>) -> [UInt8] {
        Array(UnsafeRawBufferPointer(start: text, count: strlen(text)))
    }
}
