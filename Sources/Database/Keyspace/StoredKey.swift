import Base
import Structures

/// One key with its value: a reference to a single allocation that the keyspace owns.
///
///     offset  0  UInt32  bits 0-3 type, 4-7 flags, 8-31 usage (`KeyUsage`, not replicated)
///             4  UInt32  bytes of the key
///             8  UInt64  version: the state machine's change counter when this key last changed (WATCH)
///            16  string: UInt32 length, UInt32 capacity; integer string: Int64; collection: a retained reference,
///                or its page + 1
///            24  only with `hasExpiry`: Int64 expiry time in ms since 1970, UInt64 position in the keyspace's expiry heap
///                the key's bytes, then the capacity for the string's bytes
///
/// Valid until the keyspace next adds, removes or resizes a key: look it up again after that. Only `Keyspace` changes entries, so
/// that one place can first give open views the old value (`OpenViews`).
@usableFromInline package struct StoredKey {
    /// The allocation.
    @usableFromInline let pointer: UnsafeMutableRawPointer

    @inlinable static var headerBytes: Int { 24 }
    @inlinable static var expiryBytes: Int { 16 }
    /// Longest string that OBJECT ENCODING calls "embstr".
    package static let embeddedBytesMax = 44

    /// An entry's flag bits.
    @usableFromInline package struct Flags: OptionSet, Sendable {
        @usableFromInline package let rawValue: UInt8
        @inlinable package init(rawValue: UInt8) { self.rawValue = rawValue }
        /// The key has a TTL, and the entry has the 16 bytes for it.
        @inlinable static var hasExpiry: Flags { Flags(rawValue: 1) }
        /// A string that is the decimal text of the Int64 at offset 16.
        static let integer = Flags(rawValue: 2)
        /// A string that OBJECT ENCODING calls "raw" however short it is.
        package static let raw = Flags(rawValue: 4)
        /// A hash with field TTLs, which is in `Keyspace.fieldExpiries`.
        @inlinable static var fieldExpiries: Flags { Flags(rawValue: 8) }
    }

    @usableFromInline var word: UInt32 {
        get { pointer.load(as: UInt32.self) }
        nonmutating set { pointer.storeBytes(of: newValue, as: UInt32.self) }
    }

    /// The value's type.
    package var type: ValueType {
        guard let type = ValueType(rawValue: UInt8(truncatingIfNeeded: word & 0xF)) else {
            unreachable("an entry has a known type")
        }
        return type
    }

    /// Whether the value is a string; cheaper than `type`.
    @inlinable @inline(__always)
    package var isString: Bool { word & 0xF == 0 }

    /// Whether the value has the given type.
    @inline(__always)
    package func holds(_ type: ValueType) -> Bool { word & 0xF == UInt32(type.rawValue) }

    @inlinable @inline(__always)
    package var flags: Flags {
        get { Flags(rawValue: UInt8(truncatingIfNeeded: word >> 4) & 0xF) }
        nonmutating set { word = word & 0xFFFF_FF0F | UInt32(newValue.rawValue) << 4 }
    }

    /// When or how often the key was used (`KeyUsage`). Not replicated.
    package var usage: UInt32 {
        get { word >> 8 }
        nonmutating set { word = word & 0xFF | newValue << 8 }
    }

    @inlinable @inline(__always)
    var keyCount: Int { Int(pointer.load(fromByteOffset: 4, as: UInt32.self)) }

    @inlinable @inline(__always)
    var hasExpiry: Bool { flags.contains(.hasExpiry) }

    @inline(__always)
    package var hasFieldExpiries: Bool { flags.contains(.fieldExpiries) }

    /// Whether the key or one of its hash fields has a TTL.
    @inlinable @inline(__always)
    var mayExpire: Bool { !flags.isDisjoint(with: [.hasExpiry, .fieldExpiries]) }

    @inlinable @inline(__always)
    var keyOffset: Int { hasExpiry ? StoredKey.headerBytes + StoredKey.expiryBytes : StoredKey.headerBytes }

    /// The key.
    @inlinable @inline(__always)
    package var key: ByteView { ByteView(start: UnsafeRawPointer(pointer) + keyOffset, count: keyCount) }

    /// The value of the change counter when this key last changed.
    package var version: UInt64 {
        get { pointer.load(fromByteOffset: 8, as: UInt64.self) }
        nonmutating set { pointer.storeBytes(of: newValue, toByteOffset: 8, as: UInt64.self) }
    }

    /// When the key expires, in milliseconds since 1970; nil when it does not.
    @inline(__always)
    package var expiryTime: Int64? {
        hasExpiry ? pointer.load(fromByteOffset: StoredKey.headerBytes, as: Int64.self) : nil
    }

    /// The expiry time. The key must have one.
    var expiryField: Int64 {
        get {
            check(hasExpiry, "only a key with an expiry time has the expiry field")
            return pointer.load(fromByteOffset: StoredKey.headerBytes, as: Int64.self)
        }
        nonmutating set {
            check(hasExpiry, "only a key with an expiry time has the expiry field")
            pointer.storeBytes(of: newValue, toByteOffset: StoredKey.headerBytes, as: Int64.self)
        }
    }

    /// The key's position in the expiry heap. The key must have a TTL.
    var heapIndex: Int {
        get { pointer.load(fromByteOffset: StoredKey.headerBytes + 8, as: Int.self) }
        nonmutating set { pointer.storeBytes(of: newValue, toByteOffset: StoredKey.headerBytes + 8, as: Int.self) }
    }

    // MARK: strings

    /// The number of an integer-encoded string; nil for every other value.
    @inline(__always)
    package var integer: Int64? {
        word & 0xF == 0 && flags.contains(.integer) ? pointer.load(fromByteOffset: 16, as: Int64.self) : nil
    }

    var integerField: Int64 {
        get { pointer.load(fromByteOffset: 16, as: Int64.self) }
        nonmutating set { pointer.storeBytes(of: newValue, toByteOffset: 16, as: Int64.self) }
    }

    package var lengthField: Int {
        get { Int(pointer.load(fromByteOffset: 16, as: UInt32.self)) }
        nonmutating set { pointer.storeBytes(of: UInt32(newValue), toByteOffset: 16, as: UInt32.self) }
    }

    var capacityField: Int {
        get { Int(pointer.load(fromByteOffset: 20, as: UInt32.self)) }
        nonmutating set { pointer.storeBytes(of: UInt32(newValue), toByteOffset: 20, as: UInt32.self) }
    }

    /// The address of a string's bytes. Not for integer-encoded strings.
    @inline(__always)
    var bytesStart: UnsafeMutableRawPointer { pointer + (keyOffset &+ keyCount) }

    /// The bytes of a string that is not integer-encoded.
    @inline(__always)
    package var bytes: ByteView {
        check(word & 0xF == 0 && !flags.contains(.integer), "only a plain string has bytes of its own")
        return ByteView(start: UnsafeRawPointer(bytesStart), count: lengthField)
    }

    /// Length of a string's text in bytes, integers included.
    package var stringCount: Int {
        if let integer { return decimalDigitCount(integer.magnitude) + (integer < 0 ? 1 : 0) }
        return bytes.count
    }

    // MARK: collections

    /// A retained `CollectionValue` or, if the lowest bit is set, a bare page.
    @inline(__always)
    private var collectionWord: UInt {
        get { pointer.load(fromByteOffset: 16, as: UInt.self) }
        nonmutating set { pointer.storeBytes(of: newValue, toByteOffset: 16, as: UInt.self) }
    }

    /// The page of a small collection that is stored without an object (`OpenValues`); otherwise nil.
    @inline(__always)
    var barePage: Page? {
        let word = collectionWord
        if word & 1 == 0 { return nil }
        return UnsafeMutableRawPointer(bitPattern: word & ~1).map { Page(start: $0) }
    }

    /// Stores a bare page instead of its wrapper object.
    @inline(__always)
    func setBarePage(_ page: Page) { collectionWord = UInt(bitPattern: page.start) | 1 }

    @inline(__always)
    var collectionField: UnsafeMutableRawPointer {
        get { pointer.load(fromByteOffset: 16, as: UnsafeMutableRawPointer.self) }
        nonmutating set { pointer.storeBytes(of: newValue, toByteOffset: 16, as: UnsafeMutableRawPointer.self) }
    }

    /// Whether the entry refers to this collection object.
    @inline(__always)
    func isOf(_ collection: CollectionValue) -> Bool {
        !isString && collectionWord == UInt(bitPattern: Unmanaged.passUnretained(collection).toOpaque())
    }

    /// The collection, for reading only: for a bare page this is a copy that shares the page. To change it, use `Keyspace.open`.
    package var collection: CollectionValue {
        check(word & 0xF != 0, "only a value that is not a string is a collection")
        guard let page = barePage else { return Unmanaged<CollectionValue>.fromOpaque(collectionField).takeUnretainedValue() }
        let value = OpenValues.emptyObject(type)
        page.retain()
        value.take(page)
        return value
    }

    /// The number of elements of the collection, without opening it.
    package var elementCount: Int {
        check(!isString, "only a collection has elements")
        guard let page = barePage else {
            return Unmanaged<CollectionValue>.fromOpaque(collectionField)._withUnsafeGuaranteedRef { $0.count }
        }
        // Fields and values, members and scores come in pairs.
        return holds(.hash) || holds(.sortedSet) ? page.count / 2 : page.count
    }

    /// The size that the keyspace has accounted for the collection.
    var collectionBytes: Int {
        if let page = barePage { return StoredKey.allocatedBytes(page.capacity) }
        return Unmanaged<CollectionValue>.fromOpaque(collectionField).takeUnretainedValue().accountedBytes
    }

    // MARK: all types

    /// The reply of OBJECT ENCODING.
    package var encodingName: StaticString {
        if !isString { return collection.encodingName }
        if flags.contains(.integer) { return "int" }
        return flags.contains(.raw) || lengthField > StoredKey.embeddedBytesMax ? "raw" : "embstr"
    }

    /// The requested size of the allocation.
    package var byteCount: Int {
        let fixed = keyOffset + keyCount
        return isString && !flags.contains(.integer) ? fixed + capacityField : fixed
    }

    /// The accounted size of the key with its value.
    var memoryBytes: Int { StoredKey.allocatedBytes(byteCount) + (isString ? 0 : collectionBytes) }

    // MARK: making and freeing

    /// Allocates an entry without a value; the caller fills the word at offset 16.
    static func allocate(
        key: ByteView, type: ValueType, flags: Flags, capacity: Int, usage: UInt32
    ) -> StoredKey {
        check(key.count <= UInt32.max && capacity <= UInt32.max, "key and value are within their limits")
        let prefix = headerBytes + (flags.contains(.hasExpiry) ? expiryBytes : 0)
        let entry = StoredKey(pointer: .allocate(byteCount: prefix + key.count + capacity, alignment: 8))
        entry.pointer.storeBytes(of: UInt32(type.rawValue) | UInt32(flags.rawValue) << 4 | usage << 8, as: UInt32.self)
        entry.pointer.storeBytes(of: UInt32(key.count), toByteOffset: 4, as: UInt32.self)
        entry.version = 0
        entry.pointer.storeBytes(of: 0, toByteOffset: 16, as: UInt64.self)
        if flags.contains(.hasExpiry) {
            entry.expiryField = 0
            entry.heapIndex = -1
        }
        (entry.pointer + prefix).copyMemory(from: key.start, byteCount: key.count)
        return entry
    }

    /// The memory that the allocator really uses for `count` bytes: one word of overhead, in steps of 16. Used for accounting and
    /// to fill allocations completely.
    @inline(__always)
    package static func allocatedBytes(_ count: Int) -> Int { max(32, (count + 8 + 15) & ~15) }

    /// The smallest capacity for a string of `count` bytes that wastes nothing of the allocation.
    @inline(__always)
    static func capacity(for count: Int, fixed: Int) -> Int { allocatedBytes(fixed + count) - 8 - fixed }
}
