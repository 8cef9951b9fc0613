import Base
import Structures

/// One key with its value: a reference to a single allocation that the keyspace owns.
///
///     offset  0  UInt32  bits 0-2 type or `escapeCode`, 3 wide, 4-7 flags, 8-31 usage (`KeyUsage`, not replicated)
///             4  UInt8   bytes of the key, UInt8 length, UInt8 capacity, and one byte of `KeySlabs`; if wide: UInt32 bytes of the key
///             8  UInt64  version: the state machine's change counter when this key last changed (WATCH)
///            16  only if wide: UInt32 length, UInt32 capacity
///                only with `hasExpiry`: Int64 expiry time in ms since 1970, UInt64 position in the keyspace's expiry heap
///                the key's bytes, then the capacity for the value
///
/// The value is `length` bytes: a string, an integer in two's complement, or a small collection's `PageImage`. Another collection
/// has length 0 and 8 bytes: a retained reference, or its page + 1. An entry is *wide* if it is too large for `KeySlabs`.
///
/// Valid until the keyspace next adds, removes or resizes a key, which it may also do at the end of a command that changed a
/// collection and between log entries: look it up again after that. Only `Keyspace` changes entries, so that one place can first
/// give open views the old value (`OpenViews`).
@usableFromInline package struct StoredKey {
    /// The allocation.
    @usableFromInline let pointer: UnsafeMutableRawPointer

    @inlinable static var headerBytes: Int { 16 }
    /// The optional fields. Each size is also the bit of `word` that says whether the entry has the field.
    @inlinable static var wideBytes: Int { 8 }
    @inlinable static var expiryBytes: Int { 16 }
    /// The least capacity of a collection's entry.
    static var referenceBytes: Int { 8 }
    /// Longest string that OBJECT ENCODING calls "embstr".
    package static let embeddedBytesMax = 44

    /// An entry's flag bits.
    @usableFromInline package struct Flags: OptionSet, Sendable {
        @usableFromInline package let rawValue: UInt8
        @inlinable package init(rawValue: UInt8) { self.rawValue = rawValue }
        /// The key has a TTL, and the entry has the 16 bytes for it.
        @inlinable static var hasExpiry: Flags { Flags(rawValue: 1) }
        /// A string that is the decimal text of `integerField`.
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
        let code: UInt8 = UInt8(truncatingIfNeeded: word & 7)
        guard code < ValueType.escapeCode, let type = ValueType(rawValue: code) else { return escapedType }
        return type
    }

    /// A type from `ValueType.escapeCode` on always has an object, so its entry needs no further byte.
    @inline(never)
    private var escapedType: ValueType {
        guard let object else { unreachable("a value with an escaped type has an object") }
        return object._withUnsafeGuaranteedRef { $0.valueType }
    }

    /// Whether the value is a string; cheaper than `type`.
    @inlinable @inline(__always)
    package var isString: Bool { word & 7 == 0 }

    /// Whether the value has the given type. The three bits decide it, as long as only one type is escaped.
    @inline(__always)
    package func holds(_ type: ValueType) -> Bool { word & 7 == UInt32(type.rawValue) }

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
    var isWide: Bool { Int(word) & StoredKey.wideBytes != 0 }

    @inlinable @inline(__always)
    var keyCount: Int {
        let sizes: UInt32 = UInt32(littleEndian: pointer.load(fromByteOffset: 4, as: UInt32.self))
        return Int(isWide ? sizes : sizes & 0xFF)
    }

    @inlinable @inline(__always)
    var hasExpiry: Bool { flags.contains(.hasExpiry) }

    @inline(__always)
    package var hasFieldExpiries: Bool { flags.contains(.fieldExpiries) }

    /// Whether the key or one of its hash fields has a TTL.
    @inlinable @inline(__always)
    var mayExpire: Bool { !flags.isDisjoint(with: [.hasExpiry, .fieldExpiries]) }

    @inlinable @inline(__always)
    var keyOffset: Int { StoredKey.headerBytes &+ Int(word) & (StoredKey.wideBytes | StoredKey.expiryBytes) }

    @inline(__always)
    private var expiryOffset: Int { StoredKey.headerBytes &+ Int(word) & StoredKey.wideBytes }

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
        hasExpiry ? pointer.load(fromByteOffset: expiryOffset, as: Int64.self) : nil
    }

    /// The expiry time. The key must have one.
    var expiryField: Int64 {
        get {
            check(hasExpiry, "only a key with an expiry time has the expiry field")
            return pointer.load(fromByteOffset: expiryOffset, as: Int64.self)
        }
        nonmutating set {
            check(hasExpiry, "only a key with an expiry time has the expiry field")
            pointer.storeBytes(of: newValue, toByteOffset: expiryOffset, as: Int64.self)
        }
    }

    /// The key's position in the expiry heap. The key must have a TTL.
    var heapIndex: Int {
        get { pointer.load(fromByteOffset: expiryOffset &+ 8, as: Int.self) }
        nonmutating set { pointer.storeBytes(of: newValue, toByteOffset: expiryOffset &+ 8, as: Int.self) }
    }

    // MARK: strings

    /// The number of an integer-encoded string; nil for every other value.
    @inline(__always)
    package var integer: Int64? {
        word & 7 == 0 && flags.contains(.integer) ? integerField : nil
    }

    /// The integer in the value's 1 to 8 bytes. It is accessed as the high bytes of the word that ends with them.
    @inline(__always)
    var integerField: Int64 {
        get { Int64(littleEndian: integerWord.loadUnaligned(as: Int64.self)) &>> integerShift }
        nonmutating set {
            check(hasRoom(for: newValue), "an integer fits its entry")
            let before: Int64 = Int64(littleEndian: integerWord.loadUnaligned(as: Int64.self)) & ~(-1 &<< integerShift)
            integerWord.storeBytes(of: (before | newValue &<< integerShift).littleEndian, as: Int64.self)
        }
    }

    @inline(__always) private var integerWord: UnsafeMutableRawPointer { bytesStart + (lengthField &- 8) }
    @inline(__always) private var integerShift: Int64 { Int64(64 &- 8 &* lengthField) }

    /// Whether `integerField` can hold a number.
    @inline(__always)
    func hasRoom(for integer: Int64) -> Bool { (integer &<< integerShift) &>> integerShift == integer }

    /// The capacity that an integer needs.
    @inline(__always)
    static func byteCount(of integer: Int64) -> Int { (72 &- (integer ^ integer >> 63).leadingZeroBitCount) >> 3 }

    @inline(__always)
    package var lengthField: Int {
        get {
            isWide ? Int(pointer.load(fromByteOffset: 16, as: UInt32.self)) : Int(pointer.load(fromByteOffset: 5, as: UInt8.self))
        }
        nonmutating set {
            if isWide {
                pointer.storeBytes(of: UInt32(newValue), toByteOffset: 16, as: UInt32.self)
            } else {
                pointer.storeBytes(of: UInt8(newValue), toByteOffset: 5, as: UInt8.self)
            }
        }
    }

    @inline(__always)
    var capacityField: Int {
        isWide ? Int(pointer.load(fromByteOffset: 20, as: UInt32.self)) : Int(pointer.load(fromByteOffset: 6, as: UInt8.self))
    }

    /// The address of the value.
    @inline(__always)
    var bytesStart: UnsafeMutableRawPointer { pointer + (keyOffset &+ keyCount) }

    /// The bytes of a string that is not integer-encoded.
    @inline(__always)
    package var bytes: ByteView {
        check(word & 7 == 0 && !flags.contains(.integer), "only a plain string has bytes of its own")
        return ByteView(start: UnsafeRawPointer(bytesStart), count: lengthField)
    }

    /// Length of a string's text in bytes, integers included.
    package var stringCount: Int {
        if let integer { return decimalDigitCount(integer.magnitude) + (integer < 0 ? 1 : 0) }
        return bytes.count
    }

    // MARK: collections

    /// Whether a collection is stored in the entry itself (`OpenValues`).
    @inline(__always)
    var isInline: Bool { lengthField != 0 }

    /// The content of a collection that is stored in the entry; otherwise nil.
    @inline(__always)
    var image: PageImage? { isInline ? PageImage(ByteView(start: UnsafeRawPointer(bytesStart), count: lengthField)) : nil }

    /// Stores a copy of a page's content, which takes `byteCount` bytes.
    @inline(__always)
    func setImage(of page: Page, byteCount: Int) {
        check(byteCount <= capacityField, "an image fits its entry")
        lengthField = byteCount
        PageImage.write(page, to: bytesStart)
    }

    /// Sets `lengthField` of an entry that is not wide.
    @inline(__always)
    func setNarrowLength(_ length: Int) {
        pointer.storeBytes(of: UInt8(truncatingIfNeeded: length), toByteOffset: 5, as: UInt8.self)
    }

    /// A retained `CollectionValue` or, if the lowest bit is set, a bare page. Not for an inline collection.
    @inline(__always)
    private var collectionWord: UInt {
        get { bytesStart.loadUnaligned(as: UInt.self) }
        nonmutating set {
            lengthField = 0
            bytesStart.storeBytes(of: newValue, as: UInt.self)
        }
    }

    /// The page of a collection that is stored without an object (`OpenValues`); otherwise nil.
    @inline(__always)
    var barePage: Page? {
        if isInline { return nil }
        let word = collectionWord
        if word & 1 == 0 { return nil }
        return UnsafeMutableRawPointer(bitPattern: word & ~1).map { Page(start: $0) }
    }

    /// Stores a bare page instead of its wrapper object.
    @inline(__always)
    func setBarePage(_ page: Page) { collectionWord = UInt(bitPattern: page.start) | 1 }

    /// The object of a collection that is large or open; otherwise nil.
    @inline(__always)
    var object: Unmanaged<ValueObject>? {
        if isInline { return nil }
        let word = collectionWord
        if word & 1 != 0 { return nil }
        return UnsafeRawPointer(bitPattern: word).map { Unmanaged<ValueObject>.fromOpaque($0) }
    }

    @inline(__always)
    func setObject(_ object: Unmanaged<ValueObject>) { collectionWord = UInt(bitPattern: object.toOpaque()) }

    /// The page of a collection that has neither an object nor an image.
    @inline(__always)
    var page: Page {
        guard let page = barePage else { unreachable("a collection is an image, an object or a bare page") }
        return page
    }

    /// The collection, for reading only. For a small one this is a copy, so its elements are valid only while the result is
    /// retained. To change it, use `Keyspace.open`.
    package var collection: CollectionValue {
        check(!isString, "only a value that is not a string is a collection")
        if let object { return object.takeUnretainedValue().collection }
        let value = OpenValues.emptyObject(type)
        if let image {
            value.take(image.page())
        } else {
            page.retain()
            value.take(page)
        }
        return value.collection
    }

    /// The number of elements of the collection, without opening it.
    package var elementCount: Int {
        check(!isString, "only a collection has elements")
        if let object { return object._withUnsafeGuaranteedRef { $0.collection.count } }
        let count: Int = image?.count ?? page.count
        return type.packsPairs ? count / 2 : count
    }

    /// The size that the keyspace has accounted for the collection, beyond the entry.
    var collectionBytes: Int {
        if let page = barePage { return StoredKey.allocatedBytes(page.capacity) }
        return object?._withUnsafeGuaranteedRef { $0.accountedBytes } ?? 0
    }

    // MARK: all types

    /// The reply of OBJECT ENCODING.
    package var encodingName: StaticString {
        if !isString { return collection.encodingName }
        if flags.contains(.integer) { return "int" }
        return flags.contains(.raw) || lengthField > StoredKey.embeddedBytesMax ? "raw" : "embstr"
    }

    /// The requested size of the allocation.
    @inline(__always)
    package var byteCount: Int { keyOffset &+ keyCount &+ capacityField }

    /// The memory that the allocation takes.
    @inline(__always)
    var allocationBytes: Int { isWide ? StoredKey.allocatedBytes(byteCount) : byteCount }

    /// The accounted size of the key with its value.
    package var memoryBytes: Int { allocationBytes + (isString ? 0 : collectionBytes) }

    // MARK: making and freeing

    /// Allocates an entry whose value has at least `capacity` bytes, and gets whatever else the allocation has room for. The
    /// caller writes the value, and sets the length unless it is an integer.
    static func allocate(
        key: ByteView, type: ValueType, flags: Flags, capacity: Int, usage: UInt32, in slabs: KeySlabs
    ) -> StoredKey {
        check(key.count <= UInt32.max && capacity >= 0 && capacity <= UInt32.max, "key and value are within their limits")
        let word: UInt32 = UInt32(type.rawValue) | UInt32(flags.rawValue) << 4 | usage << 8
        let fixed: Int = headerBytes &+ (flags.contains(.hasExpiry) ? expiryBytes : 0) &+ key.count
        let bytes: Int = (fixed &+ capacity &+ 7) & ~7
        let entry: StoredKey
        if bytes <= KeySlabs.blockBytesMax {
            entry = StoredKey(pointer: slabs.allocate(bytes: bytes))
            entry.word = word
            entry.pointer.storeBytes(of: UInt8(truncatingIfNeeded: key.count), toByteOffset: 4, as: UInt8.self)
            entry.pointer.storeBytes(of: UInt8(truncatingIfNeeded: bytes &- fixed), toByteOffset: 6, as: UInt8.self)
        } else {
            let prefix: Int = fixed &+ wideBytes
            let room: Int = min(allocatedBytes(prefix &+ capacity) &- 8 &- prefix, Int(UInt32.max))
            entry = StoredKey(pointer: .allocate(byteCount: prefix &+ room, alignment: 8))
            entry.word = word | UInt32(wideBytes)
            entry.pointer.storeBytes(of: UInt32(key.count).littleEndian, toByteOffset: 4, as: UInt32.self)
            entry.pointer.storeBytes(of: UInt32(room), toByteOffset: 20, as: UInt32.self)
        }
        entry.version = 0
        entry.lengthField = flags.contains(.integer) ? min(8, entry.capacityField) : 0
        if flags.contains(.hasExpiry) {
            entry.expiryField = 0
            entry.heapIndex = -1
        }
        (entry.pointer + entry.keyOffset).copyMemory(from: key.start, byteCount: key.count)
        return entry
    }

    /// Frees the allocation, but not what it refers to.
    @inline(__always)
    func deallocate() { if isWide { pointer.deallocate() } else { KeySlabs.free(pointer, bytes: byteCount) } }

    /// The memory that the system's allocator really uses for `count` bytes: one word of overhead, in steps of 16. Used for
    /// accounting and to fill allocations completely.
    @inline(__always)
    package static func allocatedBytes(_ count: Int) -> Int { max(32, (count + 8 + 15) & ~15) }
}
