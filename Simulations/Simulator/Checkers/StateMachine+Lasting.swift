import Base
import Database
import Structures

extension StateMachine {
    /// The digest of a key without the hash fields that are due by `time`; nil if the key or all its fields are.
    func lastingDigest(of entry: StoredKey, after time: WallTime) -> Digest? {
        if entry.expiryTime ?? .max <= time.milliseconds { return nil }
        guard !entry.isString, let value = entry.collection as? HashValue else { return digest(of: entry, seed: 1) }
        // The fields may be stored in any order.
        var (sum, count): (UInt64, UInt64) = (0, 0)
        value.forEachStored { field, content in
            let expiryTime: Int64 = field.withBytes(value.expiryTime) ?? .max
            if expiryTime <= time.milliseconds { return }
            let name: UInt64 = field.withBytes { hash($0, seed: UInt64(bitPattern: expiryTime)) }
            sum &+= content.withBytes { hash($0, seed: name) }
            count += 1
        }
        var digest: Digest = Digest()
        for part in [sum, count, UInt64(bitPattern: entry.expiryTime ?? -1)] { digest.append(part) }
        return count == 0 ? nil : digest
    }
}
