private import Glibc

// The switch of the mutants that `Simulations/Scripts/mutation-test` draws. Only the mutated copy of the tree has this file.
//
// CORACLE_MUTANT holds the hexadecimal ids of the active mutants, separated by commas. If CORACLE_MUTANT_REACH names a file, the
// process appends the line "ID reached" when it first executes a site without effect, and "ID differs" when the mutant may first
// have had an effect there.

/// A hash set of nonzero keys, with room for more mutants than the product has sites. A race between threads only repeats a line.
private struct KeySet: @unchecked Sendable {
    private static let slotCount: Int = 1 << 17
    private let slots: UnsafeMutablePointer<UInt64> = calloc(slotCount, 8).assumingMemoryBound(to: UInt64.self)

    init(_ keys: [UInt64]) { for key in keys { insert(key) } }

    private func slot(of key: UInt64) -> Int {
        var slot: Int = Int(key) & (KeySet.slotCount - 1)
        while slots[slot] != 0 && slots[slot] != key { slot = (slot + 1) & (KeySet.slotCount - 1) }
        return slot
    }

    func contains(_ key: UInt64) -> Bool { slots[slot(of: key)] != 0 }
    func insert(_ key: UInt64) { slots[slot(of: key)] = key }
}

private let active: KeySet = KeySet(
    (getenv("CORACLE_MUTANT").map { String(cString: $0) } ?? "").split(separator: ",").map { text in
        guard let id = UInt32(text, radix: 16) else { fatalError("CORACLE_MUTANT: '\(text)' is not a mutant's id") }
        return UInt64(id)
    })
private let reachFile: Int32 = getenv("CORACLE_MUTANT_REACH").map { open($0, O_WRONLY | O_CREAT | O_APPEND, 0o644) } ?? -1
private let written: KeySet = KeySet([])

@inline(never)
private func noteReached(_ id: UInt32, differs: Bool) {
    let key: UInt64 = UInt64(id) << 1 | (differs ? 1 : 0)
    if written.contains(key) { return }
    written.insert(key)
    let line: String = String(id, radix: 16) + (differs ? " differs\n" : " reached\n")
    _ = write(reachFile, line, line.utf8.count)
}

/// Whether the mutant is active. `differs` is false if it is known to have no effect this time.
@usableFromInline @inline(never)
package func isMutated(_ id: UInt32, differs: Bool = true) -> Bool {
    if reachFile >= 0 { noteReached(id, differs: differs) }
    return active.contains(UInt64(id))
}

@inlinable
package func mutatedCondition(_ id: UInt32, _ value: Bool) -> Bool { value != isMutated(id) }

@inlinable
package func mutatedAnd(_ id: UInt32, _ left: Bool, _ right: @autoclosure () -> Bool) -> Bool {
    if !left { return isMutated(id) && right() }
    let value: Bool = right()
    return isMutated(id, differs: !value) || value
}

@inlinable
package func mutatedOr(_ id: UInt32, _ left: Bool, _ right: @autoclosure () -> Bool) -> Bool {
    !mutatedAnd(id, !left, !right())
}

@inlinable
package func mutatedLess<Value: Comparable>(_ id: UInt32, _ left: Value, _ right: Value) -> Bool {
    isMutated(id, differs: (left < right) != (left <= right)) ? left <= right : left < right
}

@inlinable
package func mutatedAtMost<Value: Comparable>(_ id: UInt32, _ left: Value, _ right: Value) -> Bool {
    isMutated(id, differs: (left < right) != (left <= right)) ? left < right : left <= right
}

@inlinable
package func mutatedGreater<Value: Comparable>(_ id: UInt32, _ left: Value, _ right: Value) -> Bool {
    mutatedLess(id, right, left)
}

@inlinable
package func mutatedAtLeast<Value: Comparable>(_ id: UInt32, _ left: Value, _ right: Value) -> Bool {
    mutatedAtMost(id, right, left)
}
