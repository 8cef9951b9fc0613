import ArgumentParsing
import Testing

/// The configuration file, the man page and the completions are generated from the declarations.
@Suite struct InstallationTests {
    enum Speed: String, CaseIterable, ArgumentValue { case slow, quick }
    let id = Option<Int>("id", isRequired: true, help: "Who it is.")
    let secret = Option<String>("secret", short: "s", help: ".A \\ password.")
    let speed = Option("speed", default: Speed.slow, help: "How fast.")
    let quiet = Flag("quiet", help: "Say nothing.")

    private func parse(_ file: some Sequence<UInt8>, _ words: [String] = []) -> Invocation<Int> {
        let bytes = Array(file)
        let configuration = ConfigurationFile(namedBy: Option("config", help: "A file."), unknownOptionHint: ". Hint") { _ in
            .success(bytes)
        }
        return ToolCommand("serve", abstract: "Serves.", declares: [id, secret, speed, quiet], action: 0)
            .installed(Installation(configuration: configuration)).parse(["--config", "f"] + words)
    }

    private func values(_ invocation: Invocation<Int>) -> Values? {
        if case .run(_, let values) = invocation { values } else { nil }
    }

    private func text(_ invocation: Invocation<Int>) -> String {
        switch invocation {
        case .run: "runs"
        case .message(let text): text
        case .failure(let error): error.message
        }
    }

    @Test func theCommandLineOverridesTheFile() throws {
        let file = "\u{FEFF}# first\r\n\r\n  id\t1\r\nsecret \"a \"b\" #c\"\nquiet on\nspeed quick"
        let found = try #require(values(parse(file.utf8, ["--id", "2"])))
        #expect(found[id] == 2 && found[ifGiven: secret] == "a \"b\" #c")
        #expect(found[quiet] && found[speed] == .quick)
    }

    @Test(arguments: [
        ("", "f: 'id' is not set"), ("\nid one", "f:2: 'id' expects an integer"), ("id", "f:1: 'id' needs a value"),
        ("id 1\nid 2", "f:2: 'id' is already set on line 1"), ("secert hush", "f:1: unknown option. Did you mean 'secret'?"),
        ("hush", "f:1: unknown option. Hint"), ("config g", "f:1: unknown option"), ("secret=hush", "f:1: expected 'name value'"),
        ("secret hush # mine", "f:1: put a value with spaces"), ("secret \"hush", "f:1: expected a closing quote"),
        ("secret hush\0", "f:1: the line has control"), ("quiet 1", "f:1: 'quiet' expects 'on' or 'off'"),
    ])
    func errorsGiveTheLineButNeverQuoteIt(_ file: String, _ start: String) {
        let said = text(parse(file.utf8))
        #expect(said.hasPrefix(start) && !said.contains("hush"), "\(said)")
    }

    @Test func arbitraryBytesAreAcceptedOrRejected() {
        let pieces = ["id", "secret", "quiet", " ", " ", "\n", "\r", "\"", "#", "=", "1", "on"].map { Array($0.utf8) }
        var state: UInt64 = 1
        func draw(_ bound: Int) -> Int {
            state = state &* 6_364_136_223_846_793_005 &+ 1
            return Int(state >> 33) % bound
        }
        for _ in 0..<5000 {
            let file = (0..<draw(10)).flatMap { _ in draw(10) == 0 ? [UInt8(draw(256))] : pieces[draw(pieces.count)] }
            let said = text(parse(file, ["--id", "1"]))
            #expect(said == "runs" || said.hasPrefix("f:") && said.utf8.allSatisfy { (0x20..<0x7F).contains($0) }, "\(file)")
        }
    }

    @Test func configTemplateAndManPageListEveryOption() throws {
        let template = text(parse([], ["--generate", "config"]))
        let settings = template.split(separator: "\n").filter { !$0.hasPrefix("# ") }
        #expect(settings == ["#id <id>", "#secret <secret>", "#speed slow", "#quiet off"])
        #expect(try !#require(values(parse((template + "id 1\nquiet off").utf8)))[quiet])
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
        #expect(said.split(separator: "\n").map { $0.prefix { $0 != "\t" } }.joined(separator: " ") == expected)
    }
}
