import Base

// Sets with member TTLs (Redis 8.12). Coracle has no member TTLs, so it drops them and omits expired members.
extension RDBFileReader {
    func takeMembers(_ key: inout Key) throws(RDBError) {
        let earliest = try reader.integer(Int64.self)
        let members = ByteBuffer()
        let count =
            key.type == .setExpiries ? try listedMembers(earliest, to: members) : try packedMembers(to: RDBWriter(members))
        ownValue.removeAll()
        RDBWriter(ownValue).length(count)
        ownValue.append(members.view)
        key.type = .set
        key.value = ownValue.view
        key.isValueInFile = false
        key.attributes.hadMemberExpiries = true
        // If all members have expired, so has the key.
        if count == 0 { key.attributes.expiryTime = earliest }
    }

    /// Appends the unexpired members; returns their number.
    private func listedMembers(_ earliest: Int64, to members: ByteBuffer) throws(RDBError) -> Int {
        var count = 0
        for _ in 0..<(try reader.count(bytesEach: 2)) {
            // 0 for no TTL; otherwise the offset from the earliest expiry time, plus one.
            let later = try reader.number()
            let start = reader.offset
            try reader.skipString()
            if later > 0, earliest &+ Int64(truncatingIfNeeded: later) &- 1 <= now { continue }
            members.append(reader.slice(from: start, to: reader.offset))
            count += 1
        }
        return count
    }

    private func packedMembers(to writer: RDBWriter) throws(RDBError) -> Int {
        var packed = try ListpackReader(try reader.string())
        if packed.remaining % 2 != 0 { throw .invalidPacking }
        var count = 0
        while packed.remaining > 0 {
            let member = packed.next()
            let expiryTime = packed.next()
            if expiryTime.isInteger, expiryTime.integer > 0, expiryTime.integer <= now { continue }
            writer.string(member)
            count += 1
        }
        return count
    }
}
