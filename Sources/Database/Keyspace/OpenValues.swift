import Base
import Structures

/// Wraps small collections in objects while a command uses them.
///
/// To save memory with millions of keys, a collection in a compact encoding is stored without an object. The smallest are
/// *inline*: the entry holds their `PageImage`. The others are *bare pages*: the entry points directly to one allocation. A command
/// needs a `CollectionValue`, so `open` wraps the page in one and stores that in the entry. At the end of the command, `close`
/// unwraps the page again, unless the value has outgrown its compact encoding, and moves the entry if it needs another size. The
/// wrapper is reused for the next value of its type.
///
/// All keyspaces share one instance. Nothing is open between commands.
final class OpenValues {
    /// An open value and the keyspace that accounts for its memory.
    private struct Open {
        /// A retained reference. While the value is open, the entry's reference is not retained.
        var value: Unmanaged<ValueObject>
        var keyspace: Unmanaged<Keyspace>
    }

    /// The open values. The first is stored outside the array, because most commands open only one.
    private var first: Open?
    private var others: [Open] = []
    /// One retained spare wrapper for each type, if available.
    private var idle: InlineArray<8, Unmanaged<ValueObject>?> = .init(repeating: nil)
    /// The page that the next image is unpacked into, if available. Owned.
    private var spare: Page?

    /// An entry is moved rather than left with more unused bytes. That is more than rounding adds, so a read never moves one.
    private static var unusedBytesMax: Int { 24 }

    deinit {
        close()
        for position in idle.indices { idle[position]?.release() }
        spare?.release()
    }

    /// A wrapper object that has no page yet.
    static func emptyObject(_ type: ValueType) -> ValueObject {
        switch type {
        case .list: return ListValue(page: .none)
        case .set: return SetValue(page: .none)
        case .sortedSet: return SortedSetValue(page: .none)
        case .hash: return HashValue(page: .none)
        case .json: return DocumentValue(page: .none)
        case .string, .stream, .filter:
            unreachable("only a type that supports bare pages is wrapped in an object")
        }
    }

    /// Unpacks an image into a page that stays valid until the next call of `borrow` or `open`.
    func borrow(_ image: PageImage) -> Page {
        let page: Page = spare ?? PageImage.blankPage()
        spare = page
        image.unpack(into: page)
        return page
    }

    /// Wraps an inline collection or a bare page in an object, and stores the object in the entry.
    func open(_ entry: StoredKey, in keyspace: Keyspace) -> Unmanaged<ValueObject> {
        // The usual case is the command's first value, in a narrow entry, with nothing to allocate.
        let position: Int = Int(entry.type.rawValue)
        guard first == nil, !entry.isWide, let reference = idle[position] else { return openAny(entry, in: keyspace) }
        let start: UnsafeMutableRawPointer = entry.bytesStart
        let page: Page
        var accountedBytes: Int = 0
        if let image = entry.image {
            guard let blank = spare else { return openAny(entry, in: keyspace) }
            image.unpack(into: blank)
            page = blank
            spare = nil
            entry.setNarrowLength(0)
        } else {
            page = entry.page
            accountedBytes = allocatedBytes(page.capacity)
        }
        start.storeBytes(of: UInt(bitPattern: reference.toOpaque()), as: UInt.self)
        idle[position] = nil
        first = Open(value: reference, keyspace: Unmanaged.passUnretained(keyspace))
        reference._withUnsafeGuaranteedRef { value in
            check(!value.isOpen && value.entry == nil, "a value is opened once")
            value.isOpen = true
            value.entry = entry
            value.accountedBytes = accountedBytes
            value.take(page)
        }
        return reference
    }

    @inline(never)
    private func openAny(_ entry: StoredKey, in keyspace: Keyspace) -> Unmanaged<ValueObject> {
        let page: Page
        let accountedBytes: Int
        if let image = entry.image {
            page = borrow(image)
            spare = nil
            accountedBytes = 0
        } else {
            page = entry.page
            accountedBytes = allocatedBytes(page.capacity)
        }
        let type = entry.type
        let position = Int(type.rawValue)
        let reference = idle[position] ?? Unmanaged.passRetained(OpenValues.emptyObject(type))
        idle[position] = nil
        reference._withUnsafeGuaranteedRef { value in
            value.take(page)
            value.accountedBytes = accountedBytes
        }
        note(reference, of: entry, in: keyspace)
        return reference
    }

    /// Stores a new value in an entry and marks it as open.
    @inline(__always)
    func add(_ value: ValueObject, of entry: StoredKey, in keyspace: Keyspace) {
        note(Unmanaged.passRetained(value), of: entry, in: keyspace)
    }

    /// Adds a value to the open list, which takes over the reference, and stores it in the entry.
    @inline(__always)
    private func note(_ reference: Unmanaged<ValueObject>, of entry: StoredKey, in keyspace: Keyspace) {
        reference._withUnsafeGuaranteedRef { value in
            check(!value.isOpen && value.entry == nil, "a value is opened once")
            value.isOpen = true
            value.entry = entry
        }
        entry.setObject(reference)
        let open = Open(value: reference, keyspace: Unmanaged.passUnretained(keyspace))
        if first == nil { first = open } else { others.append(open) }
    }

    /// Ends a command: small collections lose their objects again.
    @inline(__always)
    func close() { if first != nil { closeAll() } }

    @inline(never)
    private func closeAll() {
        guard others.isEmpty, let only = first else { return closeSeveral() }
        first = nil
        close(only)
    }

    @inline(never)
    private func closeSeveral() {
        while let last = others.popLast() { close(last) }
        if let only = first { close(only) }
        first = nil
    }

    @inline(never)
    private func close(_ open: Open) {
        // Take over the list's reference. It passes to the entry or to `idle`, or is released.
        var last: ValueObject? = open.value.takeRetainedValue()
        let (entry, isUnwrapped) = open.value._withUnsafeGuaranteedRef { value in
            value.isOpen = false
            guard let entry = value.entry else { return (nil as StoredKey?, false) }
            // The value is more than one page, so it stays an object and the entry gets the reference.
            guard !entry.hasFieldExpiries, let page = value.detachPageIfBare() else {
                // A command may convert a value without changing it, as an SADD of many existing members does.
                open.keyspace._withUnsafeGuaranteedRef { $0.account(value, of: entry, bytes: value.collection.memoryBytes) }
                return (resized(entry, for: 0, open.keyspace), false)
            }
            return (unwrap(value, page, of: entry, open.keyspace), true)
        }
        guard let entry else { return }
        if !isUnwrapped {
            if let last { _ = Unmanaged.passRetained(last) }
            return
        }
        // Reuse the wrapper only if nothing else refers to it.
        let position = Int(entry.type.rawValue)
        if isKnownUniquelyReferenced(&last), idle[position] == nil, let last { idle[position] = Unmanaged.passRetained(last) }
    }

    /// Stores the page of a value, or its image, in the entry. Returns the entry, which may have moved.
    @inline(__always)
    private func unwrap(_ value: ValueObject, _ page: Page, of old: StoredKey, _ keyspace: Unmanaged<Keyspace>) -> StoredKey {
        let imageBytes: Int = PageImage.byteCount(of: page) ?? 0
        // The usual case: the image suits its narrow entry.
        if imageBytes > 0 && !old.isWide && OpenValues.suits(old, imageBytes) {
            PageImage.write(page, to: old.bytesStart)
            old.setNarrowLength(imageBytes)
            if value.accountedBytes != 0 { keyspace._withUnsafeGuaranteedRef { $0.account(value, of: old, bytes: 0) } }
            value.entry = nil
            recycle(page)
            return old
        }
        let entry: StoredKey = resized(old, for: imageBytes, keyspace)
        let isInline: Bool = imageBytes > 0 && imageBytes <= entry.capacityField
        let bytes: Int = isInline ? 0 : allocatedBytes(page.capacity)
        if bytes != value.accountedBytes { keyspace._withUnsafeGuaranteedRef { $0.account(value, of: entry, bytes: bytes) } }
        value.entry = nil
        value.accountedBytes = 0
        if isInline {
            entry.setImage(of: page, byteCount: imageBytes)
            recycle(page)
        } else {
            entry.setBarePage(page)
        }
        return entry
    }

    @inline(__always)
    private func recycle(_ page: Page) { if spare == nil && PageImage.isReusable(page) { spare = page } else { page.release() } }

    /// Whether an entry's capacity suits an image of `imageBytes` (0 for none).
    @inline(__always)
    private static func suits(_ entry: StoredKey, _ imageBytes: Int) -> Bool {
        let unused: Int = entry.capacityField &- max(imageBytes, StoredKey.referenceBytes)
        return unused >= 0 && unused <= unusedBytesMax
    }

    /// The entry of an open value, moved if its capacity does not suit an image of `imageBytes` (0 for none).
    @inline(__always)
    private func resized(_ entry: StoredKey, for imageBytes: Int, _ keyspace: Unmanaged<Keyspace>) -> StoredKey {
        if OpenValues.suits(entry, imageBytes) { return entry }
        let capacity: Int = max(imageBytes, StoredKey.referenceBytes)
        return keyspace._withUnsafeGuaranteedRef { $0.relocate(entry, capacity: capacity) }
    }
}
