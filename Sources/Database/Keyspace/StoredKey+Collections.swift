import Base
import Structures

extension CollectionValue {
    /// The key that holds this value; nil outside a keyspace. Only `Keyspace` sets it.
    @inline(__always) var entry: StoredKey? {
        get { holder.map { StoredKey(pointer: $0) } }
        set { holder = newValue?.pointer }
    }
}

extension SetContent {
    /// The content of a key that holds a set.
    @inline(__always)
    package init(of entry: StoredKey) {
        check(entry.holds(.set), "only a set has a set's page")
        self.init(
            page: entry.barePage
                ?? Unmanaged<CollectionValue>.fromOpaque(entry.collectionField)
                ._withUnsafeGuaranteedRef { unsafeDowncast($0, to: SetValue.self).page })
    }
}
