import Base
import Client
import Database
import RESP

/// A command of the source that writes a key in one shard, from keys in other shards: RENAME, LMOVE, SUNIONSTORE and their like.
///
/// The importer reads those keys from the cluster, which must have exactly the commands before this one. The destination must
/// commit its part before any other shard continues, so that an importer that resumes can read the same values again.
struct CrossShardWrite {
    /// The limit on the values that one command copies. A batch that restores them delays the shard's readers.
    static let copiedBytesMax: Int = 64 << 20

    private enum Form {
        /// One element travels.
        case element(isFromLeft: Bool, isToLeft: Bool)
        /// The destination runs the command on temporary copies, which it creates and removes within one batch.
        case copies
    }

    let destination: Int
    /// The shards whose keys are read.
    let sources: [Int]
    /// What the first source shard executes afterwards, if the command changes its key.
    let removal: [[UInt8]]?
    /// Whether it renames a key that `--skip-unsupported` may have left out.
    var mayLackSource: Bool = false
    private let form: Form
    private let words: [[UInt8]]
    /// The indexes of the written key, and of the keys in other shards.
    private let written: Int
    private let foreign: [Int]

    /// Nil if the command writes several keys in another way.
    init?(_ command: Command, _ arguments: Arguments, _ layout: TargetLayout) {
        let keys: [(index: Int, flags: KeyFlags)] = command.keysToAuthorize(in: arguments).filter { $0.index < arguments.count }
        var written: Int = 2
        switch command.name {
        case "lmove", "rpoplpush":
            let isFromLeft: Bool = arguments.count == 5 && arguments[3].equalsIgnoringCase("left")
            form = .element(isFromLeft: isFromLeft, isToLeft: arguments.count != 5 || arguments[4].equalsIgnoringCase("left"))
            removal = [Array((isFromLeft ? "LPOP" : "RPOP").utf8), arguments[1].array]
        case "rename", "renamenx":
            form = .copies
            removal = [Array("UNLINK".utf8), arguments[1].array]
        default:
            let changed: [Int] = keys.filter { !$0.flags.isDisjoint(with: [.update, .insert, .delete]) }.map(\.index)
            if changed.count != 1 { return nil }
            written = changed[0]
            form = .copies
            removal = nil
        }
        let destination: Int = layout.shard(of: arguments[written])
        let foreign: [Int] = keys.map(\.index).filter { layout.shard(of: arguments[$0]) != destination }
        self.destination = destination
        self.foreign = foreign
        self.written = written
        sources = foreign.map { layout.shard(of: arguments[$0]) }
        words = (0..<arguments.count).map { arguments[$0].array }
    }

    /// The commands that read the keys in the other shards.
    var reads: [[[UInt8]]] {
        if case .element(let isFromLeft, _) = form {
            return [[Array("LINDEX".utf8), words[1], Array((isFromLeft ? "0" : "-1").utf8)]]
        }
        return foreign.flatMap { [[Array("DUMP".utf8), words[$0]], [Array("PEXPIRETIME".utf8), words[$0]]] }
    }

    /// The destination's commands, given the replies to `reads`.
    func commands(after replies: [Reply], _ layout: TargetLayout) throws(Failure) -> [[[UInt8]]] {
        func refusal(_ reason: String) -> Failure {
            layout.refusal(
                of: words, keys: ([written] + foreign).map { words[$0] }, "its keys are in several shards, and \(reason)")
        }
        if let error = replies.first(where: \.isError) { throw refusal("one can't be read (\(error.text ?? "error"))") }
        if case .element(_, let isToLeft) = form {
            guard case .bulk(let element) = replies[0] else { throw refusal("another client has removed the list from Coracle") }
            return [[Array((isToLeft ? "LPUSH" : "RPUSH").utf8), words[written], element]]
        }
        var command: [[UInt8]] = words
        var restores: [[[UInt8]]] = []
        var bytes: Int = 0
        for (rank, index) in foreign.enumerated() {
            guard let name = layout.temporaryName(beside: words[written]) else {
                throw refusal("the placement rules allow no temporary key in the destination's shard")
            }
            command[index] = name
            guard case .bulk(let payload) = replies[2 * rank], case .integer(let expiry) = replies[2 * rank + 1] else { continue }
            bytes += payload.count
            if bytes > CrossShardWrite.copiedBytesMax {
                throw refusal("more than \(CrossShardWrite.copiedBytesMax >> 20) MiB would have to be copied")
            }
            let time: [UInt8] = Array("\(expiry < 0 ? 0 : max(1, expiry))".utf8)
            restores.append([Array("RESTORE".utf8), name, time, payload, Array("ABSTTL".utf8)])
        }
        if mayLackSource && restores.isEmpty { return [] }
        let cleanup: [[UInt8]] = [Array("UNLINK".utf8)] + foreign.map { command[$0] }
        return restores + [command, cleanup]
    }
}
