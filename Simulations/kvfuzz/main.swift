// kvfuzz: generates inputs for all code that reads untrusted bytes.
//
//     kvfuzz resp --inputs 1000000 --seed 1
//
// Each target generates input number `i` from the seed alone, runs the code under test on it and reports any failure. So `--first
// i --inputs 1` replays a failure. A new target needs one line in `fuzzTargets` below and one file in this folder.

import ArgumentParsing
import Base
import Database
import Glibc
import Harness

#if !PARSERS_ONLY
    import Node
#endif

/// A fuzz target's result for one input.
enum FuzzVerdict {
    case good
    /// The check that failed, and the input that caused it.
    case bad(String, input: [UInt8])
}

/// A fuzz target: makes its input from the generator, which depends on the seed and the input's number only.
protocol FuzzTarget {
    init()
    mutating func run(_ random: inout RandomGenerator) -> FuzzVerdict
    /// The stored encodings that were read back so far; nil if the target does not track them.
    var forms: FormCounts? { get }
}

extension FuzzTarget {
    var forms: FormCounts? { nil }
}

typealias NamedFuzzTarget = (name: String, abstract: String, make: () -> any FuzzTarget)

/// All targets, by name.
func fuzzTargets() -> [NamedFuzzTarget] {
    let parsers: [NamedFuzzTarget] = [
        ("resp", "Requests and replies: the parsers of RESP.", { RESPFuzz() }),
        ("http", "Requests of HTTP.", { HTTPFuzz() }),
        ("snapshot", "Messages about distributed snapshots.", { SnapshotFuzz() }),
        ("rdb", "Redis values and files: what RESTORE and import read.", { RDBFuzz() }),
        ("script", "Lua programs, whole and damaged, and what their libraries read: the Lua machine.", { ScriptFuzz() }),
        ("log", "Damaged and forged write-ahead logs: recovery and the inspector.", { LogFuzz() }),
    ]
    #if PARSERS_ONLY
        return parsers
    #else
        return parsers + [
            ("frame", "Streams between nodes: frames, hellos, Raft messages, batches.", { FrameFuzz() }),
            ("state", "Records of states under commands, and damaged ones: the recorder and its loader.", { StateFuzz() }),
            ("database", "Commands of all families: the state machine.", { DatabaseFuzz() }),
            ("file", "Damaged and forged state files: the reader and the loader.", { StateFileFuzz() }),
        ]
    #endif
}

func main() -> Int32 {
    #if PARSERS_ONLY
        let version: String? = nil
    #else
        let version: String? = Version.line(program: "kvfuzz")
    #endif
    let targets = fuzzTargets()
    let inputs = Option("inputs", default: 100_000, help: "How many inputs to try.")
    let seed = Option<UInt64>("seed", default: 1, help: "What the inputs are made from.")
    let first = Option("first", default: 0, help: "Number of the first input.")
    let trace = Flag("trace", help: "Print each input's number before it is tried, to find one that crashes.")
    let tool = ToolCommand<Int>(
        "kvfuzz", abstract: "Feeds generated inputs to the parsers and checks what must hold.",
        version: version, declares: [inputs, seed, first, trace],
        subcommands: targets.enumerated().map { ToolCommand($1.name, abstract: $1.abstract, action: $0) })
    switch tool.parse(Array(CommandLine.arguments.dropFirst())) {
    case .message(let text):
        print(text, terminator: "")
        return 0
    case .failure(let error):
        complain(error.text)
        return usageExitCode
    case .run(let index, let values):
        return fuzz(
            targets[index].name, targets[index].make(), inputs: values[inputs], seed: values[seed], first: values[first],
            trace: values[trace])
    }
}

func fuzz(_ name: String, _ target: any FuzzTarget, inputs: Int, seed: UInt64, first: Int, trace: Bool) -> Int32 {
    var target = target
    var mixer = RandomGenerator(seed: seed)
    let base = mixer.next()
    for number in first..<(first + max(inputs, 0)) {
        if trace { complain("\(number)\n") }
        var random = RandomGenerator(seed: base ^ (UInt64(number) &* 0x9E37_79B9_7F4A_7C15))
        if case .bad(let message, let input) = target.run(&random) {
            complain("kvfuzz \(name): \(message)\n  input \(number) of seed \(seed): \(escaped(input))\n")
            complain("  again: kvfuzz \(name) --seed \(seed) --first \(number) --inputs 1\n")
            return 1
        }
    }
    print("kvfuzz \(name): \(inputs) inputs of seed \(seed), all good")
    guard let forms = target.forms else { return 0 }
    print("  \(forms.summary)")
    // This many inputs reach every encoding many times.
    if inputs < 10_000 || forms.missing.isEmpty { return 0 }
    complain("kvfuzz \(name): a form of values was never met: the generators lack what makes it\n")
    return 1
}

/// Bytes as a readable literal.
func escaped(_ bytes: [UInt8]) -> String {
    var text = "\""
    for byte in bytes {
        switch byte {
        case 0x0D: text += "\\r"
        case 0x0A: text += "\\n"
        case 0x22, 0x5C: text += "\\" + String(UnicodeScalar(byte))
        case 0x20..<0x7F: text += String(UnicodeScalar(byte))
        default: text += "\\x" + (byte < 16 ? "0" : "") + String(byte, radix: 16)
        }
    }
    return text + "\""
}

exit(main())
