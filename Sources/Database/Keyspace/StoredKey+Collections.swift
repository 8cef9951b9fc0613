import Base
import Structures

extension ValueObject {
    /// The key that holds this value; nil outside a keyspace. Only `Keyspace` sets it.
    @inline(__always) var entry: StoredKey? {
        get { holder.map { StoredKey(pointer: $0) } }
        set { holder = newValue?.pointer }
    }
}

extension CollectionValue {
    /// The capacity of the entry that this value will need when it is closed.
    var entryCapacity: Int { max(isBarePage ? PageImage.byteCount(of: page) ?? 0 : 0, StoredKey.referenceBytes) }
}

extension StoredKey {
    /// The value of a field of a hash, without opening it. Valid until the next change.
    package func value(ofField field: ByteView, seed: UInt64) -> PackedElement? {
        check(holds(.hash), "only hashes have fields")
        if let image { return image.value(ofField: field) }
        return unsafeDowncast(collection, to: HashValue.self).value(of: field, seed: seed)
    }
}

extension Keyspace {
    /// The content of a key that holds a set. Valid until the next change or the end of the command.
    package func setContent(of entry: StoredKey) -> SetContent {
        check(entry.holds(.set), "only a set has a set's page")
        return SetContent(
            page: entry.barePage ?? openUnretained(entry)._withUnsafeGuaranteedRef { unsafeDowncast($0, to: SetValue.self).page })
    }

    /// Like `setContent(of:)` but cheaper, and valid only until another collection is read.
    @inline(__always)
    func borrowSetContent(of entry: StoredKey) -> SetContent {
        if let image = entry.image { return SetContent(page: open.borrow(image)) }
        return setContent(of: entry)
    }
}
