import Base
import Structures

/// A decoded RDB value.
package enum RDBValue {
    /// A string; valid until the reader's next string.
    case string(ByteView)
    case collection(CollectionValue)
}

/// Decodes RDB values. It checks every invariant that the data structures rely on, so any input gives either a valid value or an
/// error.
package struct RDBDecoder {
    let reader: RDBReader
    /// The hash seed for new tables.
    let seed: UInt64
    /// The limits of the compact encodings.
    let limits: CollectionLimits
    /// Whether to apply the rules for log entries of release 85dbb67 (`FirstReleaseRules`), which did not correct a stream's
    /// counters.
    let isFirstRelease: Bool
    /// It reads only what a cluster of this version may store.
    let clusterVersion: ClusterVersion

    /// A decoder that starts at the current position of `reader`.
    package init(
        _ reader: RDBReader, seed: UInt64, limits: CollectionLimits = CollectionLimits(), isFirstRelease: Bool = false,
        clusterVersion: ClusterVersion = .newest
    ) {
        self.clusterVersion = clusterVersion
        self.isFirstRelease = isFirstRelease
        self.reader = reader
        self.seed = seed
        self.limits = limits
    }

    /// Reads a value of this type.
    package func value(_ type: RDBType) throws(RDBError) -> RDBValue {
        let isFilter: Bool = type == .module2 && clusterVersion >= .filters && FilterModule.isNext(in: reader)
        guard let valueType = isFilter ? .filter : type.valueType else { throw .unsupportedType(type.byte) }
        guard let value = try valueType.coding?.read(type, from: self) else { return .string(try reader.string()) }
        if value.count == 0 && !value.staysEmpty { throw .empty }
        return .collection(value)
    }
}
