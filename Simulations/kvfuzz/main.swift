// kvfuzz: generates inputs for all code that reads untrusted bytes.
//
//     kvfuzz resp --inputs 1000000 --seed 1
//
// Each target generates input number `i` from the seed alone, runs the code under test on it and reports any failure. So
// `--first i --inputs 1` replays a failure. A new target needs one line in `fuzzTargets` below and one file in this folder.

import ArgumentParsing
import Base
import Database
import Forms
import Glibc
import Harness

#if !PARSERS_ONLY
    import Node
#endif

/// A fuzz target's result for one input.
enum FuzzVerdict {
    case passed
    /// The check that failed, and the input that caused it.
    case failed(String, input: [UInt8])
}

/// A fuzz target. It builds each input from a random generator that depends only on the seed and the input's number.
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
        ("resp", "The RESP request and reply parsers.", { RESPFuzz() }),
        ("http", "The HTTP request parser.", { HTTPFuzz() }),
        ("snapshot", "The decoder of distributed snapshot messages.", { SnapshotFuzz() }),
        ("rdb", "The RDB reader used by RESTORE and import.", { RDBFuzz() }),
        ("json", "The readers of JSON text, CBOR and stored JSON documents.", { JSONFuzz() }),
        ("path", "JSON paths, their regular expressions, and the operations on their matches.", { PathFuzz() }),
        ("script", "The Lua engine and its libraries, with valid and corrupted programs.", { ScriptFuzz() }),
        ("log", "WAL recovery and the log inspector, with corrupted logs.", { LogFuzz() }),
        ("compressed", "The reader of compressed backup files, with corrupted files.", { CompressedFileFuzz() }),
    ]
    #if PARSERS_ONLY
        return parsers
    #else
        return parsers + [
            ("frame", "The peer protocol decoders: frames, handshakes, Raft messages and batches.", { FrameFuzz() }),
            ("state", "State serialization during writes, and the loader with corrupted input.", { StateFuzz() }),
            ("database", "The state machine, with commands of all families.", { DatabaseFuzz() }),
            ("file", "The state file reader and loader, with corrupted files.", { StateFileFuzz() }),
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
    let inputs = Option("inputs", default: 100_000, help: "Number of inputs to generate.")
    let seed = Option<UInt64>("seed", default: 1, help: "Random seed that determines all inputs.")
    let first = Option("first", default: 0, help: "Number of the first input. Use it to replay a failure.")
    let trace = Flag("trace", help: "Print each input's number before running it, to identify an input that crashes.")
    let tool = ToolCommand<Int>(
        "kvfuzz", abstract: "Fuzzes Coracle's parsers and decoders with generated input and checks their invariants.",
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
        if case .failed(let message, let input) = target.run(&random) {
            complain("kvfuzz \(name): \(message)\n  input \(number) of seed \(seed): \(escaped(input))\n")
            complain("  to reproduce: kvfuzz \(name) --seed \(seed) --first \(number) --inputs 1\n")
            return 1
        }
    }
    print("kvfuzz \(name): \(inputs) inputs of seed \(seed), no failures")
    guard let forms = target.forms else { return 0 }
    print("  \(forms.summary)")
    // This many inputs reach every encoding many times.
    if inputs < 10_000 || forms.missing.isEmpty { return 0 }
    complain("kvfuzz \(name): the inputs missed a stored encoding; extend the generators to produce it\n")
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
