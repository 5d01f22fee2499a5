/// Generates completion scripts for bash, zsh and fish.
///
/// All three scan the words before the cursor in the same way: a command name descends one level, and an option with a
/// value consumes the next word. In the scripts, `place` is the command path so far, with a slash before each command.
struct Completion {
    /// The options, subcommands and operands available at one command path.
    struct CommandScope {
        let path: String
        var options: [ProgramManual.Option]
        var commands: [ProgramManual.Command]
        var words: [String]
    }

    let manual: ProgramManual
    let scopes: [CommandScope]

    init(_ manual: ProgramManual) {
        self.manual = manual
        var scopes = [
            CommandScope(path: "", options: manual.options.flatMap(\.options), commands: manual.commands, words: [])
        ]
        func add(_ commands: [ProgramManual.Command], below path: String) {
            for command in commands {
                let own = path + "/" + command.name
                scopes.append(
                    CommandScope(path: own, options: command.options, commands: command.commands, words: command.words))
                add(command.commands, below: own)
            }
        }
        add(manual.commands, below: "")
        self.scopes = scopes
    }

    private var function: String { "_" + manual.name }
    private var names: [String] { [manual.name] + manual.aliases }

    /// The `case` branches of the scan, quoted for all three shells: an option with a value sets `want` to the kind of
    /// value, and a command extends `place`. The patterns of options have a single dash.
    private var branches: [(patterns: [String], variable: String, value: String)] {
        var branches: [(patterns: [String], variable: String, value: String)] = []
        for scope in scopes {
            func pattern(_ word: String) -> String { Self.quoted("\(scope.path) \(word)") }
            for option in scope.options {
                let kind: String
                switch option.value {
                case .none: continue
                case .any: kind = "any"
                case .file: kind = "file"
                case .directory: kind = "directory"
                case .words(let words): kind = "words:" + words.joined(separator: " ")
                }
                let patterns: [String] = option.names.map { pattern($0.hasPrefix("--") ? String($0.dropFirst()) : $0) }
                branches.append((patterns, "want", Self.quoted(kind)))
            }
            for command in scope.commands {
                branches.append(([pattern(command.name)], "place", Self.quoted("\(scope.path)/\(command.name)")))
            }
        }
        return branches
    }

    /// The branches for bash and zsh.
    private var walk: String {
        branches.map { "            \($0.patterns.joined(separator: "|"))) \($0.variable)=\($0.value) ;;" }
            .joined(separator: "\n")
    }

    // MARK: bash

    var bash: String {
        let cases = scopes.map { scope in
            let words = scope.commands.map(\.name) + scope.words
            let options = scope.options.flatMap(\.names)
            return
                "        \(Self.quoted(scope.path))) words=\(Self.quoted(words.joined(separator: " "))) options=\(Self.quoted(options.joined(separator: " "))) ;;"
        }
        return """
            # bash completion for \(names.joined(separator: ", "))
            \(function)() {
                local current=${COMP_WORDS[COMP_CWORD]} place='' want='' word words='' options='' i
                for ((i = 1; i < COMP_CWORD; i++)); do
                    word=${COMP_WORDS[i]}
                    if [[ -n $want ]]; then want=''; continue; fi
                    [[ $word == --* ]] && word=${word#-}
                    case "$place $word" in
            \(walk)
                    esac
                done
                COMPREPLY=()
                case $want in
                    file) compopt -o filenames; COMPREPLY=($(compgen -f -- "$current")); return ;;
                    directory) compopt -o filenames; COMPREPLY=($(compgen -d -- "$current")); return ;;
                    words:*) COMPREPLY=($(compgen -W "${want#words:}" -- "$current")); return ;;
                    any) return ;;
                esac
                case $place in
            \(cases.joined(separator: "\n"))
                esac
                [[ $current == -* ]] && words=$options
                COMPREPLY=($(compgen -W "$words" -- "$current"))
            }
            complete -F \(function) \(names.joined(separator: " "))

            """
    }

    // MARK: zsh

    var zsh: String {
        let cases = scopes.map { scope in
            let words = scope.commands.map { Self.described($0.name, $0.summary) } + scope.words
            let options = scope.options.flatMap { option in option.names.map { Self.described($0, option.summary) } }
            return """
                        \(Self.quoted(scope.path)))
                            words=(\(words.map(Self.quoted).joined(separator: " ")))
                            options=(\(options.map(Self.quoted).joined(separator: " "))) ;;
                """
        }
        return """
            #compdef \(names.joined(separator: " "))
            # zsh completion for \(names.joined(separator: ", "))
            \(function)() {
                local current=${words[CURRENT]} place='' want='' word i
                local -a before options
                before=("${(@)words[2,CURRENT-1]}")
                local -a words
                for word in "${before[@]}"; do
                    if [[ -n $want ]]; then want=''; continue; fi
                    [[ $word == --* ]] && word=${word#-}
                    case "$place $word" in
            \(walk)
                    esac
                done
                case $want in
                    file) _files; return ;;
                    directory) _files -/; return ;;
                    words:*) compadd -- ${=want#words:}; return ;;
                    any) return ;;
                esac
                case $place in
            \(cases.joined(separator: "\n"))
                esac
                if [[ $current == -* ]]; then
                    _describe -o option options
                elif (( $#words )); then
                    _describe word words
                fi
            }
            if [[ $funcstack[1] == \(function) ]]; then \(function) "$@"; else compdef \(function) \(names.joined(separator: " ")); fi

            """
    }

    // MARK: fish

    var fish: String {
        var lines = ["# fish completion for \(names.joined(separator: ", "))", "function \(function)_place"]
        lines += [
            "    set -l place ''", "    set -l want ''", "    set -l words (commandline -opc)",
            "    for word in $words[2..-1]",
            "        if test -n \"$want\"", "            set want ''", "            continue", "        end",
            "        set word (string replace -r '^--' '-' -- $word)", "        switch \"$place $word\"",
        ]
        for branch in branches {
            lines.append("            case " + branch.patterns.joined(separator: " "))
            lines.append("                set \(branch.variable) \(branch.value)")
        }
        lines += ["        end", "    end", "    echo -- \"$place\"", "end"]
        for name in names {
            lines.append("complete -c \(name) -f")
            for scope in scopes {
                let condition = "-n 'test (\(function)_place) = \"\(scope.path)\"'"
                for option in scope.options {
                    lines.append("complete -c \(name) \(condition) \(Self.fishOption(option))")
                }
                for command in scope.commands {
                    lines.append(
                        "complete -c \(name) \(condition) -a \(Self.quoted(command.name)) -d \(Self.quoted(command.summary))"
                    )
                }
                if !scope.words.isEmpty {
                    lines.append(
                        "complete -c \(name) \(condition) -a \(Self.quoted(scope.words.joined(separator: " ")))")
                }
            }
        }
        return lines.joined(separator: "\n") + "\n"
    }

    private static func fishOption(_ option: ProgramManual.Option) -> String {
        let names = option.names.map {
            $0.hasPrefix("--")
                ? "-l \($0.dropFirst(2))" : $0.count == 2 ? "-s \($0.dropFirst())" : "-o \($0.dropFirst())"
        }
        let value =
            switch option.value {
            case .none: ""
            case .any: " -x"
            case .file: " -r -F"
            case .directory: " -x -a '(__fish_complete_directories)'"
            case .words(let words): " -x -a \(quoted(words.joined(separator: " ")))"
            }
        return names.joined(separator: " ") + value + " -d \(quoted(option.summary))"
    }

    // MARK: Quoting

    /// Single-quotes a string for bash, zsh and fish. Only the quote needs escaping (and in fish the backslash, which
    /// none of our texts contains).
    private static func quoted(_ text: String) -> String { "'" + text.replacing("'", with: "'\"'\"'") + "'" }

    /// Formats `word:description` for zsh's `_describe`.
    private static func described(_ word: String, _ summary: String) -> String {
        word + ":" + summary.replacing(":", with: " -")
    }
}
