import Base
import Client
import Database
import RESP

/// Finds, in the output of MONITOR, scripts that would break the rule of `DeclaredKeys` in a sharded cluster.
///
/// MONITOR shows a script when it arrives and its calls when it executes, so with several clients a call can't be attributed for
/// certain. A key is therefore reported only if none of the observed scripts may use it.
package struct ScriptObserver {
    /// It stops looking after this many distinct keys.
    private static let keysMax: Int = 500_000
    private static let findingsMax: Int = 20
    /// The calls in this first part of the time may belong to scripts that arrived earlier.
    private static let leadIn: Nanoseconds = .milliseconds(500)
    private static let scriptCommands: Set<String> = ["eval", "eval_ro", "evalsha", "evalsha_ro", "fcall", "fcall_ro"]

    private let commands: CommandTable
    private let arguments: Arguments = Arguments()
    private var declaredKeys: Set<[UInt8]> = []
    private var declaredTags: Set<[UInt8]> = []
    /// The keys that no script had declared when they were used, with the command and the script that arrived last.
    private var suspects: [[UInt8]: (command: String, script: String)] = [:]
    /// By script: a command that involves other shards.
    private var clusterWideCalls: [String: String] = [:]
    /// By node.
    private var lastScripts: [Int: String] = [:]
    package private(set) var scriptCount: Int = 0

    package init(commands: CommandTable) { self.commands = commands }

    private var isFull: Bool { declaredKeys.count + suspects.count + clusterWideCalls.count >= ScriptObserver.keysMax }

    /// Reads from connections in MONITOR mode. One that fails, for example at the node's output limit, is left out from then on.
    package mutating func watch(_ monitors: [Connection], for duration: Nanoseconds) {
        var open: [Int] = Array(monitors.indices)
        let start: Instant = monotonicNow() + ScriptObserver.leadIn
        while !open.isEmpty && !isFull && monotonicNow() < start + duration {
            for node in open {
                let turnEnd: Instant = monotonicNow() + .milliseconds(5)
                do throws(Failure) {
                    while monotonicNow() < turnEnd {
                        take(try monitors[node].reply(deadline: turnEnd).text ?? "", from: node, checksCalls: turnEnd > start)
                    }
                } catch { if !error.isTimeout { open.removeAll { $0 == node } } }
            }
        }
    }

    /// Takes one line of MONITOR.
    package mutating func take(_ line: String, from node: Int, checksCalls: Bool = true) {
        let header: Substring.UTF8View = line.utf8.prefix { $0 != UInt8(ascii: "\"") }
        let words: [[UInt8]] = ScriptObserver.words(in: line.utf8.dropFirst(header.count))
        if header.suffix(6).elementsEqual(" lua] ".utf8) {
            if checksCalls, let script = lastScripts[node] { takeCall(words, of: script) }
        } else {
            takeCommand(words, from: node)
        }
    }

    /// At most one for each script and kind of problem.
    package var findings: [String] {
        var byScript: [String: String] = [:]
        for (key, use) in suspects.sorted(by: { $0.key.lexicographicallyPrecedes($1.key) }) where !isDeclared(key) {
            byScript[use.script] = byScript[use.script] ?? "\(use.command) on the undeclared key \(ReplyText.quoted(key))"
        }
        let all: [String] =
            byScript.map { "a script calls \($1); pass the key in KEYS. It is probably \($0)" }
            + clusterWideCalls.map { "a script calls \($1), which involves other shards. It is probably \($0)" }
        return Array(all.sorted().prefix(ScriptObserver.findingsMax))
    }

    private mutating func takeCommand(_ line: [[UInt8]], from node: Int) {
        func name(_ words: ArraySlice<[UInt8]>) -> String { String(decoding: words.first ?? [], as: UTF8.self).lowercased() }
        var words: ArraySlice<[UInt8]> = line[...]
        if name(words) == "kv.once" { words = words.dropFirst(2) }
        guard words.count >= 3, ScriptObserver.scriptCommands.contains(name(words)),
            let count = Int(String(decoding: words[words.startIndex + 2], as: UTF8.self)), count >= 0
        else { return }
        scriptCount += 1
        lastScripts[node] = "\(name(words).uppercased()) \(ReplyText.quoted(Array(words[words.startIndex + 1].prefix(60))))"
        let keys: ArraySlice<[UInt8]> = words.dropFirst(3).prefix(count)
        declaredKeys.formUnion(keys)
        let tags: Set<[UInt8]> = Set(keys.map(ScriptObserver.tag))
        if tags.count == 1 { declaredTags.formUnion(tags) }
    }

    private mutating func takeCall(_ words: [[UInt8]], of script: String) {
        let (placement, keys): (CommandPlacement, [Int]) = Array(words.joined()).withView { bytes in
            arguments.removeAll(over: bytes)
            var offset: Int = 0
            for word in words { arguments.append(offset: exchange(&offset, with: offset + word.count), count: word.count) }
            guard !words.isEmpty, case .command(let command) = commands.resolve(arguments) else { return (.anyShard, []) }
            return (command.placement, command.routingKeys(in: arguments))
        }
        var name: String { printable(String(decoding: words[0], as: UTF8.self).uppercased()) }
        switch placement {
        case .anyShard, .publish: return
        case .firstKey, .keys: for index in keys where !isDeclared(words[index]) { suspects[words[index]] = (name, script) }
        default: clusterWideCalls[script] = name
        }
    }

    private func isDeclared(_ key: [UInt8]) -> Bool {
        declaredKeys.contains(key) || declaredTags.contains(ScriptObserver.tag(key))
    }

    /// The part of a key that decides its slot.
    private static func tag(_ key: [UInt8]) -> [UInt8] {
        let rest: ArraySlice<UInt8> = key.drop { $0 != UInt8(ascii: "{") }.dropFirst()
        guard let end = rest.firstIndex(of: UInt8(ascii: "}")), end > rest.startIndex else { return key }
        return Array(rest[..<end])
    }

    /// The quoted words, without their escapes. A word that MONITOR has shortened stays so.
    private static func words(in text: Substring.UTF8View) -> [[UInt8]] {
        var (words, word): ([[UInt8]], [UInt8]?) = ([], nil)
        var bytes: Substring.UTF8View.Iterator = text.makeIterator()
        while let byte = bytes.next() {
            if byte == UInt8(ascii: "\"") {
                if let word { words.append(word) }
                word = word == nil ? [] : nil
            } else if byte != UInt8(ascii: "\\") {
                word?.append(byte)
            } else if let escaped = bytes.next(), escaped != UInt8(ascii: "x") {
                word?.append(controls[Unicode.Scalar(escaped)] ?? escaped)
            } else {
                word?.append(UInt8(String(decoding: [bytes.next() ?? 0, bytes.next() ?? 0], as: UTF8.self), radix: 16) ?? 0)
            }
        }
        return words
    }

    private static let controls: [Unicode.Scalar: UInt8] = ["n": 0x0A, "r": 0x0D, "t": 0x09, "a": 0x07, "b": 0x08]
}
