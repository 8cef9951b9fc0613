import Base
import Structures

// Lookahead that `ListBuilderOfVersion1` uses to find the end of a list.
extension StateLoader {
    /// Throws unless the current list can end at `reader`, that is, unless `ahead` more keys or the end of the state follow.
    ///
    /// - Parameter digest: the digest of the list if all of it was read; nil during lookahead.
    func checkEnd(of digest: Digest?, _ reader: StateReader, ahead: Int) throws(StateReadError) {
        guard let machine else { unreachable("a list is loaded into an existing state machine") }
        var (reader, database) = (reader, database)
        var left = zip(keys, counts).map { $0 - $1 }
        left[database] -= 1
        for step in 1...max(ahead, 1) {
            if left.allSatisfy({ $0 <= 0 }) { return try checkLast(&reader, step == 1 ? digest : nil) }
            var code = try reader.byte()
            if code == StateFormat.selectItem {
                database = try reader.count()
                code = try reader.byte()
            }
            guard database < left.count, left[database] > 0, code >= StateFormat.entryItem else {
                throw .bad("expected the start of an entry")
            }
            left[database] -= 1
            if try skipEntry(code, &reader, machine, isLast: step == ahead) { return }
        }
    }

    /// Skips a key, or only its header if `isLast` is set. Returns true if further lookahead would add no information.
    private func skipEntry(_ code: UInt8, _ reader: inout StateReader, _ machine: StateMachine, isLast: Bool)
        throws(StateReadError)
        -> Bool
    {
        let form = code >> 4 & 7
        guard let type = ValueType(rawValue: code & 7), form <= StateForm.last(of: type),
            type.clusterVersion(ofForm: form) <= machine.clusterVersion,
            try reader.shortestNumber() < machine.execution.changes
        else { throw .bad("expected the start of an entry") }
        if code & StateFormat.expiryBit != 0, machine.time.milliseconds &+ (try reader.signed()) < 0 {
            throw .bad("an expiry time is out of range")
        }
        let keyBytes = try reader.shortestNumber()
        if keyBytes > UInt64(UInt32.max) { throw .bad("a key is too long") }
        if isLast { return true }
        _ = try reader.bytes(Int(keyBytes))
        if type == .string {
            if form == StateForm.integer { _ = try reader.shortestNumber() } else { _ = try reader.bytes() }
            return false
        }
        if type == .list && form == StateForm.table { return true }
        let builder = try type.builder(form: form, seed: machine.seed, buildsState: false)
        while !(try builder.step(&reader)) {}
        return false
    }

    /// Throws unless the state ends here. Also verifies the state's digest if the list's digest is known.
    private func checkLast(_ reader: inout StateReader, _ digest: Digest?) throws(StateReadError) {
        if try reader.byte() != StateFormat.endItem { throw .bad("the trailer is missing after the last key") }
        if try reader.shortestNumber() != UInt64(keysTotal) { throw .bad("the trailer has the wrong key count") }
        let end = Digest(high: try reader.integer(UInt64.self), low: try reader.integer(UInt64.self))
        guard let digest, let machine, let open else { return }
        var entry = open.key.withView { self.digest($0, open.head) }
        entry.append(digest)
        var total = machine.headDigest
        for (number, count) in keys.enumerated() {
            var sum = digests[number]
            if number == database { sum.add(entry) }
            sum.append(UInt64(count))
            total.append(sum)
        }
        if total != end { throw .bad("the trailer has the wrong digest") }
    }
}
