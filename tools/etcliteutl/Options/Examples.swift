import ArgumentParser

extension CommandConfiguration {
    /// Adds examples to the help and the manual page.
    ///
    /// - Parameter examples: The arguments after the name of the command. The manual wraps a line of more than 78
    ///   characters.
    func withExamples(_ examples: String...) -> CommandConfiguration {
        let lines = examples.map { "\n  etcliteutl \(commandName ?? "") \($0)" }
        var configuration = self
        configuration.discussion += (discussion.isEmpty ? "" : "\n\n") + "EXAMPLES:" + lines.joined()
        return configuration
    }
}
