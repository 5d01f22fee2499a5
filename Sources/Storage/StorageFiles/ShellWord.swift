/// Quoting for the commands that errors suggest. It equals `SafeText.shellQuoted`, which storage and the server may not import.
package enum ShellWord {
    package static func quoted(_ word: String) -> String {
        let isPlain = word.allSatisfy { $0.isASCII && ($0.isLetter || $0.isNumber || "/._-+:@=,".contains($0)) }
        if isPlain, !word.isEmpty, !word.hasPrefix("=") { return word }
        return "'" + word.unicodeScalars.map { $0 == "'" || $0 == "\\" ? "'\\\($0)'" : String($0) }.joined() + "'"
    }
}
