import Base
import Client
import RESP

/// Runs one step of `QueueEnds` for each of some lists and streams, in three round trips. It also copies their expiry times.
final class QueuePatcher {
    private let source: MirrorSide
    private let target: MirrorSide
    /// Cleared if the source's user may not use MULTI. Reads that don't fit together then cost another step or a copy.
    private var readsAtomically: Bool = true
    /// Whether the target may have been sent writes that it has not answered.
    private(set) var isWriting: Bool = false

    init(source: MirrorSide, target: MirrorSide) { (self.source, self.target) = (source, target) }

    /// The keys must be in the selected database. A command that fails gives `needsCopy`, and the copy reports a lasting cause.
    func step(_ keys: [(name: [UInt8], ends: any QueueEnds)], checksPage: Bool) throws(MirrorError) -> [LargeKeys.Step] {
        let names: [[UInt8]] = keys.map(\.name)
        let expiries: [Words] = names.map { Words("PEXPIRETIME", $0) }
        let present: [[Reply]] = try run(
            keys.indices.map { keys[$0].ends.targetReads(checksPage: checksPage) + [expiries[$0]] }, of: names, on: target,
            isAtomic: false)
        let reads: [[Words]] = keys.indices.map {
            present[$0].contains(where: \.isError)
                ? [] : keys[$0].ends.sourceReads(target: present[$0].dropLast()) + [expiries[$0]]
        }
        let wanted: [[Reply]] = try run(reads, of: names, on: source, isAtomic: readsAtomically)
        let patches: [QueuePatch] = keys.indices.map {
            wanted[$0].isEmpty || wanted[$0].contains(where: \.isError)
                ? .none(.needsCopy) : keys[$0].ends.patch(target: present[$0].dropLast(), source: wanted[$0].dropLast())
        }
        let writes: [[Words]] = keys.indices.map { (index: Int) -> [Words] in
            let commands: [Words] = patches[index].commands
            guard let time = wanted[index].last?.wholeNumber, time != present[index].last?.wholeNumber, time >= -1,
                !commands.isEmpty || patches[index].outcome(nil) != .needsCopy
            else { return commands }
            return commands + [time < 0 ? Words("PERSIST", names[index]) : Words("PEXPIREAT", names[index], "\(time)")]
        }
        isWriting = writes.contains { !$0.isEmpty }
        let results: [[Reply]] = try run(writes, of: names, on: target, isAtomic: true, writes: true)
        isWriting = false
        return keys.indices.map { (index: Int) -> LargeKeys.Step in
            let (patch, replies): (QueuePatch, [Reply]) = (patches[index], results[index])
            // The key may have expired in the target before it got a later expiry time.
            let isLost: Bool = writes[index].count > patch.commands.count && replies.last == .integer(0)
            let hasFailed: Bool = isLost || replies.contains(where: \.isError)
            let isGone: Bool = wanted[index].last == .integer(-2) || wanted[index].first?.errorCode == .wrongType
            return LargeKeys.Step(
                outcome: hasFailed ? .needsCopy : patch.outcome(replies.prefix(patch.commands.count).last),
                valueBytes: isGone ? 0 : keys[index].ends.bytes, readBytes: wanted[index].reduce(0) { $0 + $1.byteCount },
                sentBytes: writes[index].joined().reduce(0) { $0 + $1.count })
        }
    }

    /// Returns a reply for each command. If a transaction fails as a whole, they are all its error.
    private func run(_ blocks: [[Words]], of names: [[UInt8]], on side: MirrorSide, isAtomic: Bool, writes: Bool = false)
        throws(MirrorError) -> [[Reply]]
    {
        for (name, commands) in zip(names, blocks) where !commands.isEmpty {
            let writer: CommandWriter = side.link(for: name).writer
            if isAtomic { writer.command(["MULTI"]) }
            for command in commands { writer.command(command) }
            if isAtomic { writer.command(["EXEC"]) }
        }
        try side.send()
        var results: [[Reply]] = []
        for (name, commands) in zip(names, blocks) {
            let link: MirrorLink = side.link(for: name)
            var replies: [Reply] = []
            for _ in 0..<commands.count + (isAtomic && !commands.isEmpty ? 2 : 0) { replies.append(try link.reply()) }
            // After an error such as CLUSTERDOWN, the write may still take effect.
            for reply in replies where writes && reply.isError && reply.errorCode != .outOfMemory {
                let refusal: MirrorError = link.refusal(of: "a change of \(describe(key: name))", reply)
                if case .interrupted = refusal { throw refusal }
            }
            guard isAtomic, let multi = replies.first, let exec = replies.last else {
                results.append(replies)
                continue
            }
            if multi.isError {
                if side === source { readsAtomically = false }
                results.append(replies.dropFirst().dropLast())
            } else if let all = exec.elements, all.count == commands.count {
                results.append(all)
            } else {
                results.append(Array(repeating: exec.isError ? exec : .error(Array("ERR".utf8)), count: commands.count))
            }
        }
        return results
    }
}
