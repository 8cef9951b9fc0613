import Base
import RESP
import Structures

// Which locks a share has in common with other reads (docs/internals/cross-shard-commands.md).
extension Share {
    /// Like `locks`, for a share without watches. The tags that it only reads are shared.
    func locksWithSharedReads(_ execution: Execution) -> LockSet {
        var locks: LockSet = LockSet()
        for (position, name) in gatheredKeys.enumerated() {
            name.withView { key in
                // The home removes a key that has expired by its own clock, which is a write.
                let isShared: Bool =
                    !needs.isEmpty && needs[position].isOnlyRead
                    && !execution.databases.contains { $0.count > 0 && $0.find(key)?.mayExpire == true }
                let tag: UInt64 = LockSet.tag(of: key, execution)
                if isShared { locks.readTags.append(tag) } else { locks.tags.append(tag) }
            }
        }
        forEachCommand(execution.table) { locks.add($0, $1, isShared: $0.readsOnlyNamedKeys($1), execution) }
        locks.normalize()
        return locks
    }

    /// The value for `LockSet.sharedUntil`.
    func nextExpiryOfReadKeys(_ execution: Execution) -> Int64 {
        let arguments: Arguments = Arguments()
        var next: Int64 = .max
        for call in calls {
            call.read(into: arguments)
            guard let command = execution.table.command(for: arguments.views)?.takeUnretainedValue(),
                command.readsOnlyNamedKeys(arguments)
            else { continue }
            for index in command.routingKeys(in: arguments) {
                guard let entry = execution.keyspaces[call.database].find(arguments[index]) else { continue }
                let expiryTime: Int64 = entry.expiryTime ?? .max
                // A key that has expired already is absent for every read.
                if expiryTime <= execution.expiryCutoff { continue }
                next = min(next, expiryTime)
                if entry.hasFieldExpiries {
                    next = min(next, unsafeDowncast(entry.collection, to: HashValue.self).earliestFieldExpiryTime ?? .max)
                }
            }
        }
        return withExtendedLifetime(calls) { next }
    }
}

extension Command {
    /// Scripts and SORT may read other keys with the same hash tag, whose expiry times are not known in advance.
    func readsOnlyNamedKeys(_ arguments: Arguments) -> Bool { scope(of: arguments) == .read && !runsScript && access != .sort }
}
