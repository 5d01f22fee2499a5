/// A description of a program's command line, from which shell completion and the manual page are generated.
package struct ProgramManual: Sendable {
    package struct Option: Sendable {
        /// The kind of value that the option takes.
        package enum Value: Equatable, Sendable {
            /// The option is a switch.
            case none
            case any
            case file
            case directory
            case words([String])
        }

        /// As typed, with their dashes.
        package let names: [String]
        package let value: Value
        /// One line.
        package let summary: String

        package init(_ names: [String], _ value: Value, _ summary: String) {
            self.names = names
            self.value = value
            self.summary = summary
        }
    }

    package struct Command: Sendable {
        package let name: String
        package let summary: String
        /// The operands as shown in the manual page.
        package var operands: String
        package var options: [Option]
        package var commands: [Command]
        /// The possible operand values, if known.
        package let words: [String]
        /// Whole command lines.
        package let examples: [String]

        package init(
            _ name: String, _ summary: String, operands: String = "", options: [Option] = [], commands: [Command] = [],
            words: [String] = [], examples: [String] = []
        ) {
            self.name = name
            self.summary = summary
            self.operands = operands
            self.options = options
            self.commands = commands
            self.words = words
            self.examples = examples
        }
    }

    /// A free-text section of the manual page.
    package struct Section: Sendable {
        package let title: String
        /// Paragraphs.
        package let text: [String]
        /// Whether the text is shown verbatim, line by line.
        package let isPreformatted: Bool

        package init(_ title: String, _ text: [String], isPreformatted: Bool = false) {
            self.title = title
            self.text = text
            self.isPreformatted = isPreformatted
        }
    }

    package let name: String
    /// Other names under which the program is invoked and completed.
    package let aliases: [String]
    /// The short description in the NAME section.
    package let summary: String
    package let version: String
    /// The manual section: 1 for user commands, 8 for daemons.
    package let chapter: Int
    package let synopsis: [String]
    package let options: [(title: String, options: [Option])]
    let sharedCommands: [Command]
    /// The commands that etcd's program lacks.
    let ownCommands: [Command]
    package let sections: [Section]
    package let seeAlso: [String]

    package init(
        name: String, aliases: [String] = [], summary: String, version: String, chapter: Int, synopsis: [String],
        options: [(title: String, options: [Option])] = [], commands: [Command] = [], ownCommands: [Command] = [],
        sections: [Section] = [],
        seeAlso: [String] = []
    ) {
        self.name = name
        self.aliases = aliases
        self.summary = summary
        self.version = version
        self.chapter = chapter
        self.synopsis = synopsis
        self.options = options
        sharedCommands = commands
        self.ownCommands = ownCommands
        self.sections = sections
        self.seeAlso = seeAlso
    }

    package var commands: [Command] { sharedCommands + ownCommands }

    /// The `completion` command that every program offers.
    package static func completionCommand() -> Command {
        Command(
            "completion", "print a shell completion script or the manual page", operands: "bash|zsh|fish|man",
            words: ["bash", "zsh", "fish", "man"])
    }

    /// The output of `completion`; nil for an unknown argument.
    package func text(for word: String) -> String? {
        switch word {
        case "bash": Completion(self).bash
        case "zsh": Completion(self).zsh
        case "fish": Completion(self).fish
        case "man": page
        default: nil
        }
    }
}
