import Base
import Commands
import Database
import RESP
import Structures

/// Checks that a `ReadMark` reports every key that has changed since. A read across shards relies on that only if a write falls
/// between its parts, which is rare.
final class ReadMarkChecker: Component {
    /// What a read could see of a key, without looking at the value.
    private struct Sight: Equatable {
        let version: UInt64
        /// Of a stream's consumer groups.
        let groupVersion: UInt64
        let hasExpiredField: Bool
    }

    private struct Name: Hashable {
        let database: Int
        let key: [UInt8]
    }

    private struct Sample {
        weak var state: StateMachine?
        let index: LogIndex
        let mark: ReadMark
        let keys: [Name: Sight]
    }

    /// The entries between two samples. Few keys change more than once in that time.
    private static let interval: UInt64 = 24

    private var samples: [ShardID: Sample] = [:]

    /// Call after a node's turn. It takes marks on one node of each shard, so that the others have only those of real reads.
    func observe(_ machine: Machine) throws(Violation) {
        guard machine.number == 1, options.planted == nil, !options.corruptsReplicas, let state = machine.node?.machine,
            state.shard != nil
        else { return }
        let old: Sample? = samples[machine.shard].flatMap { $0.state === state ? $0 : nil }
        if let old, state.appliedIndex.rawValue < old.index.rawValue + Self.interval { return }
        guard let mark = state.readMark(identity: Digest()) else { return }
        let sample: Sample = Sample(state: state, index: state.appliedIndex, mark: mark, keys: visibleKeys(in: state))
        samples[machine.shard] = sample
        guard let old else { return }
        let changed: [Name] =
            old.keys.filter { sample.keys[$0.key] != $0.value }.map(\.key) + sample.keys.keys.filter { old.keys[$0] == nil }
        let missed: [Name] = changed.filter { !isReported($0, since: old.mark, mark, by: state) }
        guard let first = missed.min(by: { $0.key.lexicographicallyPrecedes($1.key) }) else { return }
        throw Violation(
            .serializability,
            "\(abbreviated(first.key)) has changed on node \(machine.id) after entry \(old.index), but a read mark misses that")
    }

    private func visibleKeys(in state: StateMachine) -> [Name: Sight] {
        var keys: [Name: Sight] = [:]
        let now: Int64 = state.time.milliseconds
        for database in 0..<Execution.databases {
            state.forEachEntry(database) { (entry: StoredKey) in
                if entry.expiryTime ?? .max <= now { return }
                let collection: CollectionValue? = entry.isString ? nil : entry.collection
                keys[Name(database: database, key: entry.key.array)] = Sight(
                    version: entry.version, groupVersion: (collection as? StreamValue)?.metadataVersion ?? 0,
                    hasExpiredField: (collection as? HashValue)?.earliestFieldExpiryTime ?? .max <= now)
            }
        }
        return keys
    }

    private func isReported(_ name: Name, since old: ReadMark, _ current: ReadMark, by state: StateMachine) -> Bool {
        let (arguments, other): (Arguments, [UInt8]) = (Arguments(), Array("unused".utf8))
        // The keys of these are found in different ways.
        let reads: [(command: String, keys: [[UInt8]])] = [
            ("GET", [name.key]), ("MGET", [other, name.key]), ("SINTER", [name.key, other]),
        ]
        return reads.allSatisfy { read in
            arguments.replace(with: [Array(read.command.utf8)] + read.keys)
            guard case .command(let command) = CommandTable.standard.resolve(arguments) else { unreachable("the read is valid") }
            return state.hasChanged(command, arguments, database: name.database, since: old, current)
        }
    }
}
