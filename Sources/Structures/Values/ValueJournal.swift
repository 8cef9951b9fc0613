import Base
import JSON
import RESP

/// Receives the changes that are made to a collection in place, so that a copy elsewhere can follow them.
@usableFromInline package protocol ValueJournal: AnyObject {
    /// The value changes in a way that it can't report.
    func giveUp()

    // MARK: hashes, sets and sorted sets

    /// A member or field is added, removed, or gets another value, score or TTL.
    func changed(member: ByteView, seed: UInt64)
    /// - Parameter position: the member's hash.
    func changed(member: ByteView, at position: UInt64)

    // MARK: lists

    func inserted(_ element: PackedElement, at index: Int)
    func replaced(_ index: Int, by element: PackedElement)
    func removed(from index: Int, count: Int)

    // MARK: JSON documents

    func replaced(_ old: JSONDocument, by new: JSONDocument)

    // MARK: Bloom filters

    /// The filter has a new layer.
    /// - Parameter header: an encoded `FilterHeader`.
    func replaced(filterHeader header: ByteView)
    func wrote(filterBytes bytes: ByteView, at offset: Int)
    /// - Parameter count: the items of the last layer.
    func counted(filterItems count: Int)

    // MARK: streams

    func appended(_ id: StreamID, _ arguments: Arguments.Views, from first: Int, to entries: StreamTree)
    func removed(_ id: StreamID, from entries: StreamTree)
    func trimmed(_ count: Int, from entries: StreamTree)
    func removed(group name: ByteView)
    func changed(_ record: StreamProducers.Record)
    func removed(_ record: StreamProducers.Record)
    func reset(producers summary: StreamProducers.Summary)

    /// Called before and after a group changes. Returns whether the journal needs the group's changes, which follow.
    @discardableResult func select(_ group: StreamGroup) -> Bool
    func changed(_ consumer: StreamConsumer, named name: ByteView)
    func changed(_ id: StreamID, _ pending: StreamPending)
    func removed(consumer name: ByteView)
    func removed(pending id: StreamID)
}
