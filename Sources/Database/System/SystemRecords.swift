import Base

/// What a system record is about. Raw values are part of the format of stored states.
package enum SystemRecordKind: UInt8, CaseIterable {
    /// A command that waits for data.
    case waiter = 1
    /// What was popped for a client that has not confirmed it.
    case handover = 2
    /// A key that a client watches.
    case watch = 3
    /// A channel or pattern that a client listens to.
    case subscription = 4
    /// The latest messages of a channel.
    case history = 5
    /// The reply of a command that is executed once.
    case onceReply = 6
    /// A script, or a library of functions.
    case script = 7
    /// A node that nothing is heard of: its clients are passed over.
    case absentNode = 8
    /// The name of a client that listens.
    case listenerName = 9
    /// Up to where a named client that is gone has got the messages of a channel or pattern.
    case departure = 10
    /// Up to where the named clients of a node's run have got all messages, and whether another node has lost sight of it.
    case listeningRun = 11
    /// Patterns of channels whose messages do not go through the log.
    case volatileChannels = 12
    /// By which names clients of Sentinel know the cluster.
    case sentinelNames = 13
    /// A user with its rules.
    case user = 14
    /// The reply of a command that is executed once, under its user and id. From cluster version 4 on.
    case userOnceReply = 17
}

/// System records: what the state machine keeps besides the data of users, such as waiting commands and subscriptions.
///
/// They are entries of a keyspace that no command reaches, behind the numbered databases. So they are in every record of the state, and have
/// digests and deadlines as keys have them. What has to be found fast has an index beside them, which is made anew when a state is
/// loaded. Each kind is a `SystemTable`.
extension Execution {
    /// Sets a record, whatever was there.
    ///
    /// - Parameter deadline: when it expires, in milliseconds since 1970 (`systemRecordExpired`).
    package func setRecord(_ kind: SystemRecordKind, _ key: ByteView, _ value: ByteView, deadline: Int64? = nil) {
        let stamp = stamp()
        system.setString(
            systemKeys.key(kind, key), value, form: .plain, deadline: deadline.map { .at($0) } ?? .none, stamp: stamp)
    }

    /// The value of a record, valid until the next change; nil where there is none.
    package func record(_ kind: SystemRecordKind, _ key: ByteView) -> ByteView? { recordEntry(kind, key)?.bytes }

    /// A record with its deadline, which may have come.
    func recordEntry(_ kind: SystemRecordKind, _ key: ByteView) -> StoredKey? { system.find(systemKeys.key(kind, key)) }

    /// Removes a record; false where there is none.
    @discardableResult
    package func removeRecord(_ kind: SystemRecordKind, _ key: ByteView) -> Bool {
        let key = systemKeys.key(kind, key)
        if system.find(key) == nil { return false }
        _ = stamp()
        return system.remove(key)
    }

    /// Calls `body` with every record of a kind, in an order that means nothing: key, value, deadline.
    package func forEachRecord(_ kind: SystemRecordKind, _ body: (ByteView, ByteView, Int64?) -> Void) {
        if system.count == 0 { return }
        system.forEachSubtable { subtable in
            for index in 0..<Subtable.slots {
                guard let entry = subtable.entry(at: index), entry.key[0] == kind.rawValue else { continue }
                body(entry.key.dropFirst(1), entry.bytes, entry.deadline)
            }
        }
    }

    /// A number as the key of a record.
    func sequenceKey(_ number: UInt64) -> ByteView { systemKeys.number(number) }
}
