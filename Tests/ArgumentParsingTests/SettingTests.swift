import ArgumentParsing
import Testing

@testable import TestSupport

/// Options from the configuration file and from the environment.
@Suite struct SettingTests {
    enum Switch: String, CaseIterable, ArgumentValue { case on, off }
    enum Answer: String, CaseIterable, ArgumentValue { case yes, no }
    static let anyID: Flag = Flag("any-id", help: "")
    let id: Option<Int> = Option("id", isRequired: true, alternative: anyID, help: "")
    let secret: Option<String> = Option("secret", alias: "pass-word", help: "")
    let direct: Option<Switch> = Option("direct", help: "")
    let safe: Option<Answer> = Option("safe", help: "")
    let limit: Option<String> = Option("limit", isRepeatable: true, placeholder: "class size", help: "")
    let port: Option<Int> = Option("port", help: "")
    let quiet: Flag = Flag("quiet", help: "")

    private func parse(_ file: [UInt8], _ environment: [String], _ words: [String]) -> Invocation<Int> {
        let configuration = ConfigurationFile(
            namedBy: Option("config", help: ""), hint: { $0 == "requirepass" ? "use 'secret'" : nil },
            read: { _ in .success(file) })
        let variables = EnvironmentVariables(prefix: "S_", entries: ["S_CONFIG=f"] + environment)
        return ToolCommand(
            "serve", abstract: "", declares: [id, Self.anyID, secret, direct, safe, limit, port, quiet], action: 0
        )
        .installed(Installation(configuration: configuration, environment: variables)).parse(words)
    }

    private func values(_ file: String, environment: [String] = [], words: [String] = []) throws -> Values {
        switch parse(Array(file.utf8), environment, words) {
        case .run(_, let values): return values
        case .failure(let error): throw error
        case .message(let text): throw ConfigurationFile.Unreadable(text)
        }
    }

    private func errors(_ file: some Sequence<UInt8>, environment: [String] = [], words: [String] = []) -> [String] {
        guard case .failure(let error) = parse(Array(file), environment, words) else { return [] }
        return error.message.split(separator: "\n").map(String.init)
    }

    @Test func theCommandLineOverridesTheEnvironmentWhichOverridesTheFile() throws {
        let found: Values = try values(
            "id 1\nport 1\nsecret file\nquiet on\nlimit a 1",
            environment: ["S_ID=2", "S_PORT=2\n", "S_QUIET=false", "S_SECRET="],
            words: ["--id", "3"])
        #expect(found[id] == 3 && found[ifGiven: port] == 2 && found[ifGiven: secret] == "file" && !found[quiet])
        #expect(found[all: limit] == ["a 1"] && found.warnings.isEmpty)
    }

    @Test func aRepeatableOptionTakesAllValuesOfOneSource() throws {
        let file: String = "id 1\nlimit a 1\nlimit 'b 2'"
        try expectEqual(values(file)[all: limit], ["a 1", "b 2"])
        try expectEqual(values(file, environment: ["S_LIMIT=c 3, d 4"])[all: limit], ["c 3", "d 4"])
        try expectEqual(values(file, environment: ["S_SECRET='a,b'"])[ifGiven: secret], "a,b")
    }

    @Test func anOptionAndItsAlternativeOverrideEachOther() throws {
        let flag: Values = try values("id 1", environment: ["S_ANY_ID=yes"])
        #expect(flag[ifGiven: id] == nil && flag[Self.anyID])
        let option: Values = try values("any-id on", words: ["--id", "2"])
        #expect(option[id] == 2 && !option[Self.anyID])
        expectEqual(errors("id 1\nany-id on".utf8), ["Use '--id' or '--any-id', not both"])
        expectEqual(errors("any-id off".utf8), ["f: 'id' is not set"])
    }

    @Test func variablesOfKubernetesServicesAreIgnoredAndTyposAreReported() throws {
        let found: Values = try values(
            "id 1",
            environment: [
                "S_PORT=tcp://10.0.0.1:7001", "S_SERVICE_HOST=10.0.0.1", "S_SERVICE_PORT=7001", "S_SERVICE_PORT_PEER=7101",
                "S_PORT_7001_TCP=tcp://10.0.0.1:7001", "S_PORT_7001_TCP_PORT=7001", "S_WEB_PORT=tcp://10.0.0.2:80", "SECRET=x",
                "S_SECERT=hush",
            ])
        #expect(found[ifGiven: port] == nil && found[ifGiven: secret] == nil)
        expectEqual(
            found.warnings, ["the environment variable S_SECERT is not an option and is ignored. Did you mean 'S_SECRET'?"])
    }

    @Test(arguments: [
        ("secret 'a b'", "a b"), (#"secret "a "b" #c""#, #"a "b" #c"#), ("secret it's", "it's"), (#"secret "'a'""#, "'a'"),
        ("SECRET\tYes \r", "Yes"), ("Pass-Word a#b", "a#b"), ("\u{FEFF}secret ''", ""),
    ])
    func textKeepsItsCaseAndLosesItsQuotes(_ line: String, _ expected: String) throws {
        try expectEqual(values("\u{FEFF}# first\r\n\r\n  id 1\r\n" + line)[ifGiven: secret], expected)
    }

    @Test func keywordsMayBeInAnyCaseAndHaveSynonyms() throws {
        let found: Values = try values("id 1\rdirect No\rsafe ON\rquiet YES")
        #expect(found[ifGiven: direct] == .off && found[ifGiven: safe] == .yes && found[quiet])
    }

    @Test(arguments: [
        ("port one", "'port' expects an integer"), ("port", "'port' needs a value"), ("ID 2", "'id' is already set on line 1"),
        ("secert hush", "unknown option 'secert'. Did you mean 'secret'?"), ("hush", "unknown option"),
        ("hush4 x", "unknown option"), ("requirepass hush", "unknown option 'requirepass': use 'secret'"),
        ("config g", "unknown option 'config'"), ("secret=hush", "expected 'secret value'"),
        ("secret hush # mine", "'secret' takes one value"), ("secret \"hush", "expected a closing quote"),
        ("secret 'hush\"", "expected a closing quote"), ("secret hush\0", "the line has control"),
        ("quiet 1", "'quiet' expects 'on' or 'off'"), ("secret “hush”", "the value of 'secret' starts with a typographic"),
        ("secret hush\u{A0}", "the value of 'secret' starts or ends"), ("secret\u{A0}hush", "unknown option: its name"),
    ])
    func errorsGiveTheLineAndTheNameButNeverTheValue(_ line: String, _ start: String) {
        let found: [String] = errors("id 1\n\(line)".utf8)
        #expect(found.count == 1 && found[0].hasPrefix("f:2: " + start) && !found[0].contains("hush"), "\(found)")
    }

    @Test func allErrorsAreReportedAtOnceUpToALimit() {
        expectEqual(
            errors("port x\nquiet on\nbind a".utf8, environment: ["S_SAFE=maybe"]),
            [
                "environment: 'S_SAFE' expects one of 'yes', 'no'", "f:1: 'port' expects an integer",
                "f:3: unknown option 'bind'",
                "f: 'id' is not set",
            ])
        expectEqual(
            errors(String(repeating: "x\n", count: 500).utf8).suffix(2),
            [
                "f:100: unknown option", "f:101: stopped after 100 errors",
            ])
        expectEqual(errors([0xFF, 0xFE, 0x69, 0]), ["f: the file is encoded in UTF-16; save it as UTF-8"])
    }

    @Test func arbitraryBytesAreAcceptedOrRejected() {
        let pieces: [[UInt8]] = [
            "id", "SECRET", "quiet", "limit", " ", " ", "\n", "\r", "\"", "'", "#", "=", ",", "1", "on", "\u{FEFF}", "“",
        ].map { Array($0.utf8) }
        var state: UInt64 = 1
        func draw(_ bound: Int) -> Int {
            state = state &* 6_364_136_223_846_793_005 &+ 1
            return Int(state >> 33) % bound
        }
        func text() -> [UInt8] { (0..<draw(10)).flatMap { _ in draw(10) == 0 ? [UInt8(draw(256))] : pieces[draw(pieces.count)] } }
        for _ in 0..<3000 {
            let (file, variable): ([UInt8], String) = (text(), "S_LIMIT=" + String(decoding: text(), as: UTF8.self))
            for error in errors(file, environment: [variable], words: ["--id", "1"]) {
                let isPrintable: Bool = error.utf8.allSatisfy { (0x20..<0x7F).contains($0) }
                #expect((error.hasPrefix("f:") || error.hasPrefix("environment:")) && isPrintable, "\(file) \(variable)")
            }
        }
    }
}
