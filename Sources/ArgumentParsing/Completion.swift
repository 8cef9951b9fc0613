/// Shell completion. The scripts contain no option names: they call `tool --complete WORD…`, and complete file names if it prints
/// nothing.
enum Completion {
    /// The completions for the last of `words`, one per line, each followed by a tab and its description.
    static func candidates<Action>(_ tool: ToolCommand<Action>, _ words: ArraySlice<String>) -> String {
        let prefix = words.last ?? ""
        return offers(tool, after: words.dropLast(), wantsOption: prefix.hasPrefix("-")).filter { $0.word.hasPrefix(prefix) }
            .map { "\($0.word)\t\($0.help)\n" }.joined()
    }

    private static func offers<Action>(
        _ tool: ToolCommand<Action>, after words: ArraySlice<String>, wantsOption: Bool
    ) -> [(word: String, help: String)] {
        if words == ["--generate"] { return (tool.installation?.kinds ?? []).map { ($0, "") } }
        var (path, words) = ([tool], words)
        while let word = words.popFirst() {
            let subcommands = path[path.count - 1].subcommands
            if word == "--" { return [] }
            if word.hasPrefix("-") {
                guard let declared = path.reversed().flatMap(\.declarations).first(where: { $0.isCalled(word) }) else { continue }
                if declared.kind == .option && words.popFirst() == nil { return declared.choices.map { ($0, "") } }
            } else if let found = subcommands.first(where: { $0.name == word }) {
                path.append(found)
            } else if !subcommands.isEmpty && word != "help" {
                return []
            }
        }
        if !wantsOption { return path[path.count - 1].subcommands.map { ($0.name, $0.abstract) } }
        let builtIn = Help.builtIn(path).flatMap { title, help in
            title.split(separator: " ").filter { $0.hasPrefix("--") }.map { (String($0), help) }
        }
        return Help.named(path).joined().map { ("--" + $0.name, $0.help) } + builtIn
    }

    static func bash(_ name: String) -> String {
        #"""
        _\#(name)() {
            # COMP_WORDS would split host:port at the colon.
            local line=${COMP_LINE:0:COMP_POINT} words
            read -a words <<<"$line"
            [[ $line == *' ' ]] && words+=('')
            mapfile -t COMPREPLY < <("$1" --complete "${words[@]:1}" 2>/dev/null)
            COMPREPLY=("${COMPREPLY[@]%%$'\t'*}")
        }
        complete -o default -F _\#(name) \#(name)

        """#
    }

    static func zsh(_ name: String) -> String {
        #"""
        #compdef \#(name)
        local -a found
        found=(${(f)"$($words[1] --complete "${(@)words[2,CURRENT-1]}" "$PREFIX" 2>/dev/null)"})
        found=(${${found%$'\t'}/$'\t'/:})
        if (( $#found )); then _describe \#(name) found; else _files; fi

        """#
    }

    static func fish(_ name: String) -> String {
        #"""
        function __\#(name)_complete
            set -l words (commandline -opc)
            set -l begun (commandline -ct)
            $words[1] --complete $words[2..] "$begun" 2>/dev/null | string match -r '.+'
        end
        complete -c \#(name) -n '__\#(name)_complete >/dev/null' -f -a '(__\#(name)_complete)'

        """#
    }
}
