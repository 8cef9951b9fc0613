import Base
import Commands
import Database
import RESP
import Testing

@testable import DatabaseTestSupport
@testable import TestSupport

@Suite struct CommandTableTests {
    private func find(_ name: String) -> Command? { Array(name.utf8).withView { CommandTable.standard.find($0) } }

    private func lines(_ reply: String) -> String { reply.split(separator: "\r\n").joined(separator: "|") }

    @Test func commandLookupIsCaseInsensitive() {
        for command in CommandTable.standard.commands {
            #expect(find(command.name) === command)
            #expect(find(command.name.uppercased()) === command)
            #expect(find(command.name + "\u{1}") == nil)
            for subcommand in command.subcommands {
                let name = subcommand.name.uppercased()
                #expect(Array(name.utf8).withView { CommandTable.standard.find($0, in: command) } === subcommand)
            }
        }
        #expect(find("") == nil)
        #expect(find(String(repeating: "x", count: 300)) == nil)
        #expect(find("ge\u{0}") == nil)
    }

    @Test func indexesAreDense() {
        let all = CommandTable.standard.indexed
        expectEqual(all.map(\.index), Array(0..<CommandTable.standard.indexCount))
    }

    /// Upper and lower case differ in one bit, and so do some pairs of non-letters. Those must stay distinct.
    @Test func caseFoldingAffectsOnlyLetters() {
        #expect(find("CLIENT") != nil && find("kv.status") != nil)
        #expect(find("KV\u{0E}STATUS") == nil)
        #expect(find("G\u{25}T") == nil)
    }

    @Test func writesHaveABodyAndLocalCommandsHaveNone() {
        // XREAD may block, and EVAL_RO caches its script for EVALSHA.
        let readInTheLog: Set<String> = ["xread", "eval_ro"]
        for command in CommandTable.standard.indexed {
            if command.flags.contains(.readonly) && !readInTheLog.contains(command.fullName) {
                #expect(command.scope == .read || command.scope == .local, "\(command.fullName)")
            }
            if command.flags.contains(.write) { expectEqual(command.scope, .write, "\(command.fullName)") }
            expectEqual(command.body == nil, command.scope == .local)
            #expect(!command.definition.summary.isEmpty && command.definition.summary.hasSuffix("."))
        }
    }

    @Test(arguments: [
        ("GET k", true), ("LPOP k", true), ("INCR k", false), ("PING", false), ("SET k v", false), ("SET get get", false),
        ("SET k v NX get", true),
    ]) func definitionsSayWhichRepliesContainStoredData(text: String, expected: Bool) throws {
        let words = text.split(separator: " ")
        let command = try #require(find(String(words[0])))
        withArguments(words.map { Array($0.utf8) }) { expectEqual(command.repliesWithStoredData($0), expected) }
    }

    @Test func everyHelpSubcommandHasItsKind() {
        for command in CommandTable.standard.commands {
            for subcommand in command.subcommands {
                expectEqual(subcommand.kind == .help, subcommand.name == "help", "\(subcommand.fullName)")
                expectEqual(subcommand.containerKind, command.kind)
            }
        }
    }

    @Test func commandGetkeysFindsKeys() {
        let machine = LogDriver()
        machine.expect(
            """
            COMMAND GETKEYS MSET a 1 b 2 => *2|$1|a|$1|b
            COMMAND GETKEYS DEL a b c => *3|$1|a|$1|b|$1|c
            COMMAND GETKEYS COPY a b => *2|$1|a|$1|b
            COMMAND GETKEYS KV.ONCE id COPY a b => *2|$1|a|$1|b
            COMMAND GETKEYS KV.ONCE id EXEC => -ERR The command has no key arguments
            COMMAND GETKEYS EVAL x 1 a b => *1|$1|a
            COMMAND GETKEYS EVAL x 0 => *0
            COMMAND GETKEYS EVAL x many => *0
            COMMAND GETKEYS SORT a BY store GET store LIMIT store 1 => *1|$1|a
            COMMAND GETKEYS SORT a STORE b store c STORE => *2|$1|a|$1|c
            COMMAND GETKEYSANDFLAGS SORT a ASC store b => *2|*2|$1|a|*2|+RO|+access|*2|$1|b|*2|+OW|+update
            COMMAND GETKEYS MIGRATE h 1 a 0 5 COPY => *1|$1|a
            COMMAND GETKEYS MIGRATE h 1 "" 0 5 AUTH keys KEYS a keys => *2|$1|a|$4|keys
            COMMAND GETKEYSANDFLAGS MIGRATE h 1 a 0 5 => *1|*2|$1|a|*3|+RW|+access|+delete
            COMMAND GETKEYS SORT_RO a BY b => *1|$1|a
            COMMAND GETKEYS ZDIFFSTORE a 0 b => -ERR Invalid arguments specified for command
            COMMAND GETKEYS OBJECT ENCODING k => *1|$1|k
            COMMAND GETKEYS GET a b => -ERR Invalid number of arguments specified for command
            COMMAND GETKEYS FOO a => -ERR Invalid command specified
            COMMAND GETKEYS PING x => -ERR The command has no key arguments
            COMMAND GETKEYSANDFLAGS SET a b => *1|*2|$1|a|*2|+OW|+update
            COMMAND GETKEYSANDFLAGS SET a b GET => *1|*2|$1|a|*3|+RW|+access|+update
            COMMAND INFO nosuch => *1|*-1
            COMMAND INFO append => *1|*10|$6|append|:3|*3|+write|+denyoom|+fast|:1|:1|:1|*3|+@write|+@string|+@fast|*0|*1|*6|$5|\
            flags|*2|+RW|+insert|$12|begin_search|*4|$4|type|$5|index|$4|spec|*2|$5|index|:1|$9|find_keys|*4|$4|type|$5|range|$4|\
            spec|*6|$7|lastkey|:0|$7|keystep|:1|$5|limit|:0|*0
            """)
        for command in ["sort", "sort_ro", "migrate"] {
            #expect(machine.call("COMMAND INFO \(command)").contains("+movablekeys\r\n"))
        }
        #expect(machine.call("COMMAND INFO sort_ro").contains("$7\r\nunknown\r\n$4\r\nspec\r\n*0\r\n"))
        #expect(machine.call("COMMAND LIST").contains("$15\r\nobject|idletime\r\n"))
        machine.version = .three
        expectEqual(machine.call("COMMAND LIST FILTERBY PATTERN getr*"), "~1\r\n$8\r\ngetrange\r\n")
        #expect(machine.call("COMMAND DOCS strlen").hasPrefix("%1\r\n$6\r\nstrlen\r\n%5\r\n$7\r\nsummary\r\n"))
        expectEqual(machine.call("COMMAND COUNT"), ":\(CommandTable.standard.commands.count)\r\n")
    }

    @Test func commandListIncludesSubcommands() {
        let machine = LogDriver()
        let all = CommandTable.standard.commands.flatMap { command in
            [command] + (command.definition.hidesSubcommands ? [] : command.subcommands)
        }
        let reply = lines(machine.call("COMMAND LIST"))
        #expect(reply.hasPrefix("*\(all.count)|"))
        for command in all {
            #expect(reply.contains("|$\(command.fullName.utf8.count)|\(command.fullName)"), "\(command.fullName)")
        }
        machine.expect(
            """
            COMMAND LIST FILTERBY PATTERN config|r* => *2|$16|config|resetstat|$14|config|rewrite
            COMMAND LIST FILTERBY PATTERN getse* => *1|$6|getset
            COMMAND LIST FILTERBY ACLCAT nosuch => *0
            COMMAND LIST FILTERBY MODULE any => *0
            COMMAND LIST FILTERBY COLOUR red => -ERR syntax error
            COMMAND LIST PATTERN x => -ERR syntax error
            """)
    }

    @Test func docsNameTheReplacementOfDeprecatedCommands() {
        let machine = LogDriver()
        #expect(
            lines(machine.call("COMMAND DOCS substr")).contains(
                "|$9|doc_flags|*1|+deprecated|$16|deprecated_since|$5|2.0.0|$11|replaced_by|$10|`GETRANGE`|"))
        #expect(lines(machine.call("COMMAND DOCS pfdebug")).contains("|$9|doc_flags|*1|+syscmd|"))
        #expect(!machine.call("COMMAND DOCS set").contains("doc_flags"))
        for command in CommandTable.standard.commands {
            let reply = lines(machine.call("COMMAND DOCS \(command.name)"))
            #expect(reply.hasPrefix("*2|$\(command.name.utf8.count)|\(command.name)|*"), "\(command.name)")
            #expect(reply.contains("$7|summary|") && reply.contains("$10|complexity|"), "\(command.name)")
        }
    }

    @Test func everyKindOfKeySpecificationFindsItsKeys() {
        let numbered = KeySpecification.counted(1, [.readOnly])
        let words = KeySpecification([.readOnly], begin: .keyword("STREAMS", from: 1), find: .range(last: -1, step: 1, limit: 2))
        let definition = CommandDefinition(
            "both", arity: -2, [.readonly], keys: [numbered, words], sharding: .gathered, group: .generic, since: "1",
            complexity: "", summary: "",
            access: .plain, body: .read({ $0.reply.ok() }, reply: .replicated, work: .argumentsAndReply))
        let command = CommandTable(families: [[definition]]).commands[0]
        #expect(command.flags.contains(.movableKeys))
        func keys(_ text: String) -> [Int]? {
            var found: [Int]?
            withArguments(text.split(separator: " ").map { Array($0.utf8) }) { found = command.keys(in: $0)?.map(\.index) }
            return found
        }
        expectEqual(keys("both 2 a b"), [2, 3])
        expectEqual(keys("both 1 a streams x y 0 0"), [2, 4, 5])
        #expect(keys("both 9 a") == nil)
        #expect(keys("both x a") == nil)
        #expect(keys("both -1 a") == nil)
    }
}

@Suite struct GlobPatternTests {
    private func matches(_ pattern: String, _ text: String, ignoringCase: Bool = false) -> Bool {
        Array(pattern.utf8).withView { pattern in
            Array(text.utf8).withView { globMatch(pattern, $0, ignoringCase: ignoringCase) }
        }
    }

    @Test(arguments: [
        ("", "", true), ("", "a", false), ("*", "", false), ("**", "abc", true), ("a*c", "abbbc", true), ("a*c", "abbbd", false),
        ("?", "", false), ("??", "ab", true), ("[abc]", "b", true), ("[^abc]", "b", false), ("[a-c]", "b", true),
        ("[c-a]", "b", true), ("[a-]", "-", false), ("[a", "a", true), ("[", "[", false), ("\\*", "*", true), ("\\*", "a", false),
        ("a\\", "a\\", true), ("[\\]]", "]", true), ("h[a-z]*o", "hello", true), ("*a*b*c*", "xxaxxbxxc", true),
        ("a**", "a", true),
        ("[]", "a", false), ("[^]", "a", true), ("a?c*", "abc", true),
    ]) func matchesAsRedisDoes(pattern: String, text: String, expected: Bool) {
        expectEqual(matches(pattern, text), expected, "\(pattern) \(text)")
    }

    @Test func caseCanBeIgnored() {
        #expect(matches("GE[S-T]*", "getset", ignoringCase: true))
        #expect(!matches("GE[S-T]*", "getset"))
    }

    /// Naive backtracking would take exponential time here.
    @Test func manyStarsTakeNoExponentialTime() {
        let pattern = String(repeating: "a*", count: 40) + "b"
        #expect(!matches(pattern, String(repeating: "a", count: 5000)))
    }
}
