import Base
import Structures

/// Computes a state machine's digest incrementally, for a checker that asks after every entry. It rereads only keys whose version
/// changed.
///
/// Like `StateView`, it assumes that every change of a value changes the version. Compare with `StateMachine.digest`
/// periodically.
package final class DigestCache {
    /// Identifies one version of a key.
    private struct Stamp: Equatable {
        var address: UInt = 0
        var version: UInt64 = 0
    }

    private static let slotBits: UInt64 = 12

    /// The state machine to digest.
    package let machine: StateMachine
    /// Indexed by a hash of the key's address. After a collision, the displaced key is read again.
    private var slots = Array(repeating: (stamp: Stamp(), digest: Digest()), count: 1 << slotBits)
    private let empty: Digest
    private var values: ClusterParameter.Values?
    private var serializedValues: [ClusterParameter.Serialized] = []
    let scratch: ByteBuffer = ByteBuffer(capacity: 32)

    package init(_ machine: StateMachine) {
        self.machine = machine
        var empty = Digest()
        empty.append(0)
        self.empty = empty
    }

    /// The same as `machine.digest()`.
    package func digest() -> Digest {
        check(machine.open == nil, "the digest is computed between entries")
        if case let current = machine.execution.parameters, current != values {
            (values, serializedValues) = (current, current.serialized)
        }
        var digest: Digest = machine.headDigest(parameters: serializedValues + machine.internalParameters)
        for keyspace in machine.execution.databases {
            digest.append(keyspace.count == 0 ? empty : keyspace.digest(withVersions: true, cache: self))
        }
        let system = machine.execution.system
        if system.count > 0 { digest.append(system.digest(withVersions: true, cache: self)) }
        return digest
    }

    subscript(entry: StoredKey) -> Digest? {
        get {
            let slot = slots[place(entry)]
            return slot.stamp == stamp(entry) ? slot.digest : nil
        }
        set { slots[place(entry)] = newValue.map { (stamp(entry), $0) } ?? (Stamp(), Digest()) }
    }

    private func place(_ entry: StoredKey) -> Int {
        Int((UInt64(UInt(bitPattern: entry.pointer)) &* 0x9E37_79B9_7F4A_7C15) >> (64 - DigestCache.slotBits))
    }

    private func stamp(_ entry: StoredKey) -> Stamp {
        let aside = entry.type == .stream ? unsafeDowncast(entry.collection, to: StreamValue.self).metadataVersion : 0
        return Stamp(address: UInt(bitPattern: entry.pointer), version: max(entry.version, aside))
    }
}
