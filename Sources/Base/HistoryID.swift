/// Names the data of a cluster or shard from its founding on. A cluster that starts again empty keeps its `ClusterID`, but not this.
package struct HistoryID: Equatable, Sendable {
    /// Of data that has none, because its cluster version is below 9.
    package static let unnamed = HistoryID(value: 0, parent: 0)
    /// The parent of a history that began empty.
    package static let noParent: UInt64 = 0
    /// The parent of a history that took over `unnamed` data.
    package static let unnamedParent: UInt64 = 1

    package let value: UInt64
    /// The `value` of the history that this one was restored from, or one of the two constants.
    package let parent: UInt64

    package init(value: UInt64, parent: UInt64) {
        self.value = value
        self.parent = parent
    }

    package init(random: UInt64, parent: UInt64) { self.init(value: random | 1 << 63, parent: parent) }

    package var isNamed: Bool { value != 0 }
    package var beganEmpty: Bool { isNamed && parent == HistoryID.noParent }

    /// Whether this can be a later state of the cluster that had `earlier`. If that is unnamed, only the logs can tell more.
    package func mayContinue(_ earlier: HistoryID) -> Bool { earlier.isNamed ? value == earlier.value : !beganEmpty }

    package static let byteCount: Int = 16

    package init(bytes: ByteView) {
        self.init(value: bytes.integer(at: 0, as: UInt64.self), parent: bytes.integer(at: 8, as: UInt64.self))
    }

    package func append(to buffer: ByteBuffer) {
        buffer.append(integer: value)
        buffer.append(integer: parent)
    }

    /// Both numbers in hexadecimal, with a hyphen between them. Empty if it is unnamed.
    package var text: String { isNamed ? String(value, radix: 16) + "-" + String(parent, radix: 16) : "" }

    /// Any other text gives `unnamed`.
    package init(text: String?) {
        let numbers: [UInt64] = text?.split(separator: "-").compactMap { UInt64($0, radix: 16) } ?? []
        self = numbers.count == 2 ? HistoryID(value: numbers[0], parent: numbers[1]) : .unnamed
    }
}
