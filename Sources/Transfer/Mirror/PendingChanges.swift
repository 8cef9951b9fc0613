import Base

/// The names of the keys that changed in the source and have not been copied since.
package struct PendingChanges {
    /// Beyond this, a resync replaces the names.
    package static let bytesMax: Int = 128 << 20
    /// What a name costs besides its bytes.
    private static let overheadBytes: Int = 64

    private let bytesMax: Int
    private var names: Set<[UInt8]> = []
    private var bytes: Int = 0
    /// Some changes are not among the names, so all keys must be compared.
    package var needsResync: Bool = true

    package init(bytesMax: Int = PendingChanges.bytesMax) { self.bytesMax = bytesMax }

    package mutating func add(_ name: [UInt8]) {
        if names.insert(name).inserted { bytes += name.count + PendingChanges.overheadBytes }
        if bytes > bytesMax { (names, bytes, needsResync) = ([], 0, true) }
    }

    /// Removes and returns the names.
    package mutating func take() -> [[UInt8]] {
        bytes = 0
        return Array(exchange(&names, with: []))
    }
}
