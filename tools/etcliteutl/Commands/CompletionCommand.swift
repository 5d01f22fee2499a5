import ArgumentParser
import OperatorText

struct CompletionCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "completion",
        abstract: "Print a shell completion script (bash, zsh, fish) or the manual page (man)."
    ).withExamples("bash", "man")

    @Argument(help: ArgumentHelp("bash, zsh, fish or man.", valueName: "shell"))
    var shell: String

    func run() throws {
        if let known = CompletionShell(rawValue: shell) { return Output.print(Etcliteutl.completionScript(for: known)) }
        // The manual page consists of the unmodified help texts.
        let manual = ProgramManual(
            name: "etcliteutl", summary: "inspect, back up, restore and rebuild etclite data directories",
            version: BuildVersion.etclite,
            chapter: 1,
            synopsis: ["etcliteutl <subcommand> [options]"],
            sections: [
                ProgramManual.Section("Description", [Etcliteutl.helpMessage(columns: 78)], isPreformatted: true)
            ]
                + Etcliteutl.configuration.subcommands.map { command in
                    ProgramManual.Section(
                        command.configuration.commandName ?? "", [Etcliteutl.helpMessage(for: command, columns: 78)],
                        isPreformatted: true)
                }, seeAlso: ["etclite (8)", "etclitectl (1)"])
        guard let text = manual.text(for: shell) else { throw ValidationError("expected bash, zsh, fish or man") }
        Output.print(text)
    }
}
