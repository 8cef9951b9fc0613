import Base

/// The running command's keyspace events, in order. They are published when it ends, because its body may still have values open.
@usableFromInline package final class KeyspaceEvents {
    @usableFromInline struct Event {
        var database: Int
        var name: StaticString
        var key: Range<Int>
    }

    @usableFromInline private(set) var list: [Event] = []
    private let keys = ByteBuffer()

    @inlinable @inline(__always) package var isEmpty: Bool { list.isEmpty }

    @usableFromInline func append(_ name: StaticString, _ key: ByteView, _ database: Int) {
        let start = keys.count
        keys.append(key)
        list.append(Event(database: database, name: name, key: start..<keys.count))
    }

    func key(of event: Event) -> ByteView { keys.view.slice(event.key.lowerBound, event.key.count) }

    /// Calls `body` with the key of each event. For a read, these are all key misses.
    package func forEachKey(_ body: (ByteView) -> Void) { for event in list { body(key(of: event)) } }

    package func removeAll() {
        if list.isEmpty { return }
        list.removeAll(keepingCapacity: true)
        keys.removeAll()
    }
}

// Keyspace notifications (`notify-keyspace-events`). Command bodies report the same events in the same order as Redis. Shared
// code reports the common ones: `new` for a created key, `del` for a deleted or emptied key, and `expired`.
extension Execution {
    /// Queues an event if its kind is enabled.
    @inlinable @inline(__always)
    package func notify(_ kind: KeyspaceEventKinds, _ event: StaticString, _ key: ByteView) {
        if notified.rawValue & kind.rawValue == kind.rawValue { report(kind, event, key, fields: nil) }
    }

    /// As `notify(_:_:_:)`, for the fields of a hash that every `step`th of some arguments names.
    @inlinable @inline(__always)
    package func notify(_ event: StaticString, _ key: ByteView, fields first: Int, to end: Int, by step: Int = 1) {
        if notified.rawValue & KeyspaceEventKinds.hash.rawValue != 0 {
            report(.hash, event, key, fields: stride(from: first, to: end, by: step))
        }
    }

    @usableFromInline @inline(never)
    func report(_ kind: KeyspaceEventKinds, _ event: StaticString, _ key: ByteView, fields: StrideTo<Int>?) {
        if configuration.capturesChanges && KeyspaceEventKinds.all.contains(kind) {
            changeCapture.note(event, key, in: database, fields: fields, self)
        }
        if configuration.published.contains(kind) { events.append(event, key, database) }
    }

    /// As `notify(_:_:_:)`, in another database.
    package func notify(_ kind: KeyspaceEventKinds, _ event: StaticString, _ key: ByteView, in keyspace: Keyspace) {
        guard notified.contains(kind), let number = databases.firstIndex(where: { $0 === keyspace }) else { return }
        if configuration.capturesChanges && KeyspaceEventKinds.all.contains(kind) {
            changeCapture.note(event, key, in: number, fields: nil, self)
        }
        if !configuration.published.contains(kind) || keyspace.moving?.areMuted == true && keyspace.hides(key) { return }
        events.append(event, key, number)
    }

    /// Call before setting a key: queues `expired` and `new` as needed.
    @inline(__always)
    func notifySetting(_ key: ByteView) {
        if !notified.isDisjoint(with: [.new, .expired]) { notifyNew(key) }
    }

    @inline(never)
    private func notifyNew(_ key: ByteView) {
        if let entry = keyspace.find(key) {
            if isAlive(entry) { return }
            notifyExpiry(of: entry, key, in: keyspace)
        }
        notify(.new, "new", key)
    }

    /// Queues the events for a key that has expired, or whose hash fields have all expired.
    func notifyExpiry(of entry: StoredKey, _ key: ByteView, in keyspace: Keyspace) {
        if notified.isEmpty { return }
        if let expiryTime = entry.expiryTime, expiryTime <= expiryCutoff {
            return notify(.expired, "expired", key, in: keyspace)
        }
        notify(.hash, "hexpired", key, in: keyspace)
        notify(.generic, "del", key, in: keyspace)
    }

    /// Publishes the queued events. The node handles those of a read (`keymiss`).
    @inline(never)
    func publishEvents() {
        if configuration.capturesChanges { changeCapture.endCommand(self) }
        if events.isEmpty || isRead { return }
        let channel = ByteBuffer(capacity: 64)
        for event in events.list {
            let key = events.key(of: event)
            let name = ByteView(event.name)
            if notified.contains(.byKey) { publish(channel, "__keyspace@", event.database, key, name) }
            if notified.contains(.byEvent) { publish(channel, "__keyevent@", event.database, name, key) }
        }
        events.removeAll()
    }

    private func publish(_ channel: ByteBuffer, _ prefix: StaticString, _ database: Int, _ name: ByteView, _ message: ByteView) {
        channel.removeAll()
        channel.append(prefix)
        channel.append(decimal: Int64(database))
        channel.append("__:")
        channel.append(name)
        publish(channel.view, message, isEvent: true)
    }
}
