import ArgumentParsing
import Testing

@testable import TestSupport

/// The configuration file, the man page and the completions are generated from the declarations.
@Suite struct InstallationTests {
    enum Speed: String, CaseIterable, ArgumentValue { case slow, quick }
    let id = Option<Int>("id", isRequired: true, help: "Who it is.")
    let secret = Option<String>("secret", short: "s", help: ".A \\ password.")
    let speed = Option("speed", default: Speed.slow, help: "How fast.")
    let quiet = Flag("quiet", help: "Say nothing.")

    private func parse(_ file: some Sequence<UInt8>, _ words: [String] = []) -> Invocation<Int> {
        let bytes = Array(file)
        let configuration = ConfigurationFile(namedBy: Option("config", help: "A file.")) { _ in
            .success(bytes)
        }
        return ToolCommand("serve", abstract: "Serves.", declares: [id, secret, speed, quiet], action: 0)
            .installed(Installation(configuration: configuration)).parse(["--config", "f"] + words)
    }

    private func text(_ invocation: Invocation<Int>) -> String {
        switch invocation {
        case .run: "runs"
        case .message(let text): text
        case .failure(let error): error.message
        }
    }

    @Test func configTemplateAndManPageListEveryOption() {
        let template = text(parse([], ["--generate", "config"]))
        let settings = template.split(separator: "\n").filter { !$0.hasPrefix("# ") }
        expectEqual(settings, ["#id <id>", "#secret <secret>", "#speed slow", "#quiet off"])
        expectEqual(text(parse((template + "id 1\nquiet off").utf8)), "runs")
        #expect(text(parse([], ["--generate", "man"])).contains("\\fB\\-s, \\-\\-secret <secret>\\fR\n\\&.A \\e password.\n"))
    }

    @Test func theMarkdownReferenceListsCommandsOptionsAndDefaults() {
        let go = ToolCommand(
            "go", abstract: "Goes to a|b.", discussion: "Use <b>.\n\n    tool go *", declares: [id, speed],
            unusedOptions: [.rejected(secret, "no")], action: 0)
        let group = ToolCommand("group", abstract: "Groups.", declares: [quiet], subcommands: [go])
        let tool = ToolCommand("tool", abstract: "Works.", declares: [secret], subcommands: [group]).installed(Installation())
        let page = text(tool.parse(["--generate", "markdown"]))
        #expect(page.hasPrefix("## tool\n\nWorks.\n") && page.contains(#"| `-s, --secret <secret>` |  | .A \\ password. |"#))
        #expect(
            page.hasSuffix(
                #"""
                ### tool group go

                Goes to a\|b.

                ```
                tool group go [--quiet] [--speed <speed>] --id <id>
                ```

                Use \<b>.

                    tool go *

                | Option | Default | Description |
                |---|---|---|
                | `--quiet` |  | Say nothing. |
                | `--id <id>` | required | Who it is. |
                | `--speed <speed>` | `slow` | How fast. Values: `slow`, `quick`. |

                Does not take `--secret`.

                """#), "\(page)")
    }

    @Test(arguments: [
        ("", "go"), ("-s go g", "go"), ("go --s", "--speed"), ("--s", "--secret"), ("go --speed ", "slow quick"), ("-s ", ""),
        ("other ", ""), ("go -- --", ""), ("help ", "go"), ("--generate z", "zsh"),
    ])
    func completionsDependOnThePosition(_ line: String, _ expected: String) {
        let go = ToolCommand("go", abstract: "Goes.", declares: [speed], unusedOptions: [.rejected(secret, "no")], action: 0)
        let tool = ToolCommand("tool", abstract: "", declares: [secret], subcommands: [go]).installed(Installation())
        let said = text(
            tool.parse(["--complete"] + line.split(separator: " ", omittingEmptySubsequences: false).map(String.init)))
        expectEqual(said.split(separator: "\n").map { $0.prefix { $0 != "\t" } }.joined(separator: " "), expected)
    }
}
