import CArguments

/// The command-line arguments of the process.
package enum ProcessArguments {
    /// The arguments, starting with the program name; nil if even that is missing.
    ///
    /// `CommandLine.arguments` is empty without `/proc`, and after a preloaded library has set a variable.
    package static var all: [String]? {
        var arguments: [String] = []
        while let argument = etclite_argument(CInt(arguments.count)) { arguments.append(String(cString: argument)) }
        return arguments.isEmpty ? nil : arguments
    }
}
