import Base
import Structures

/// Wraps small collections in objects while a command uses them.
///
/// To save memory with millions of keys, a small collection is normally stored as a *bare page*: the entry points directly to one
/// allocation, with no object. A command needs a `CollectionValue`, so `open` wraps the page in one and stores that in the entry.
/// At the end of the command, `close` unwraps the page again, unless the value has outgrown its compact encoding. The wrapper is
/// reused for the next value of its type.
///
/// All keyspaces share one instance. Nothing is open between commands.
final class OpenValues {
    /// An open value and the keyspace that accounts for its memory.
    private struct Open {
        /// A retained reference. While the value is open, the entry's reference is not retained.
        var value: Unmanaged<CollectionValue>
        var keyspace: Unmanaged<Keyspace>
    }

    /// The open values. The first is stored outside the array, because most commands open only one.
    private var first: Open?
    private var others: [Open] = []
    /// One retained spare wrapper for each type, if available.
    private var idle: InlineArray<6, Unmanaged<CollectionValue>?> = .init(repeating: nil)

    deinit {
        close()
        for position in idle.indices { idle[position]?.release() }
    }

    /// A wrapper object that has no page yet.
    static func emptyObject(_ type: ValueType) -> CollectionValue {
        switch type {
        case .list: return ListValue(page: .none)
        case .set: return SetValue(page: .none)
        case .sortedSet: return SortedSetValue(page: .none)
        case .hash: return HashValue(page: .none)
        case .string, .stream:
            unreachable("only a type that supports bare pages is wrapped in an object")
        }
    }

    /// Wraps a bare page in an object and stores the object in the entry.
    func open(_ page: Page, of entry: StoredKey, in keyspace: Keyspace) -> Unmanaged<CollectionValue> {
        let type = entry.type
        let position = Int(type.rawValue)
        let reference = idle[position] ?? Unmanaged.passRetained(OpenValues.emptyObject(type))
        idle[position] = nil
        reference._withUnsafeGuaranteedRef { value in
            value.take(page)
            value.accountedBytes = allocatedBytes(page.capacity)
        }
        note(reference, of: entry, in: keyspace)
        return reference
    }

    /// Stores a new value in an entry and marks it as open.
    @inline(__always)
    func add(_ value: CollectionValue, of entry: StoredKey, in keyspace: Keyspace) {
        note(Unmanaged.passRetained(value), of: entry, in: keyspace)
    }

    /// Adds a value to the open list, which takes over the reference, and stores it in the entry.
    @inline(__always)
    private func note(_ reference: Unmanaged<CollectionValue>, of entry: StoredKey, in keyspace: Keyspace) {
        reference._withUnsafeGuaranteedRef { value in
            check(!value.isOpen && value.entry == nil, "a value is opened once")
            value.isOpen = true
            value.entry = entry
        }
        entry.collectionField = reference.toOpaque()
        let open = Open(value: reference, keyspace: Unmanaged.passUnretained(keyspace))
        if first == nil { first = open } else { others.append(open) }
    }

    /// Ends a command: small collections become bare pages again.
    @inline(__always)
    func close() { if first != nil { closeAll() } }

    @inline(never)
    private func closeAll() {
        while let last = others.popLast() { close(last) }
        if let only = first { close(only) }
        first = nil
    }

    @inline(__always)
    private func close(_ open: Open) {
        // Take over the list's reference. It passes to the entry or to `idle`, or is released.
        var last: CollectionValue? = open.value.takeRetainedValue()
        let (entry, becameBarePage) = open.value._withUnsafeGuaranteedRef { value in
            value.isOpen = false
            guard let entry = value.entry else { return (nil as StoredKey?, false) }
            // The value is more than one page, so it stays an object and the entry gets the reference.
            if !value.isBarePage || entry.hasFieldExpiries { return (entry, false) }
            let page = value.detachPage()
            let bytes = allocatedBytes(page.capacity)
            if bytes != value.accountedBytes {
                open.keyspace._withUnsafeGuaranteedRef { $0.account(value, of: entry, bytes: bytes) }
            }
            value.entry = nil
            value.accountedBytes = 0
            entry.setBarePage(page)
            return (entry, true)
        }
        guard let entry else { return }
        if !becameBarePage {
            if let last { _ = Unmanaged.passRetained(last) }
            return
        }
        // Reuse the wrapper only if nothing else refers to it.
        let position = Int(entry.type.rawValue)
        if isKnownUniquelyReferenced(&last), idle[position] == nil, let last { idle[position] = Unmanaged.passRetained(last) }
    }
}
