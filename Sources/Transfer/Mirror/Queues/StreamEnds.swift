import Base
import RESP
import Structures

/// Patches a stream: it adds the new entries, removes those that the source has lost near its ends, and makes the consumer groups
/// equal. The check finds the entries that XDEL removed elsewhere, and a stream that another one with the same IDs has replaced.
package final class StreamEnds: QueueEnds {
    private typealias Entry = StreamState.Entry

    /// The target's replies, and the ranges of IDs that they cover completely.
    private struct Sample {
        let state: StreamState
        var parts: [(ids: ClosedRange<StreamID>, entries: [Entry])]
    }

    /// One step adds about this much.
    private static let addedBytesMax: Int = 1 << 20
    private static let tailCount: Int = 2

    private let key: [UInt8]
    /// Whether the target can store idempotent ids.
    private let keepsProducers: Bool
    package private(set) var bytes: Int
    private var entryBytes: Int = QueuePatch.pageBytes
    /// XINFO has one COUNT for the first entries and for the pending ones. It is the sum of these two.
    private var window: Int = 2
    private var pendingRoom: Int = 0
    /// The IDs that the check has yet to compare.
    private var unchecked: ClosedRange<StreamID>?
    /// Of this step.
    private var checksPage: Bool = false
    private var sample: Sample?

    package init(_ key: [UInt8], bytes: Int, keepsProducers: Bool) {
        (self.key, self.bytes, self.keepsProducers) = (key, bytes, keepsProducers)
    }

    package var isChecking: Bool { unchecked != nil }
    package func beginCheck() { unchecked = StreamID.zero...StreamID.last }

    private var headCount: Int { window + pendingRoom }
    private var pageCount: Int { max(1, QueuePatch.pageBytes / entryBytes) }
    private var addedMax: Int { max(1, StreamEnds.addedBytesMax / entryBytes) }
    private var info: Words { Words("XINFO STREAM", key, "FULL", "COUNT", "\(headCount)") }

    private func read(_ ids: ClosedRange<StreamID>, count: Int) -> Words {
        Words("XRANGE", key, ids.lowerBound.text, ids.upperBound.text, "COUNT", "\(count)")
    }

    package func targetReads(checksPage: Bool) -> [Words] {
        let page: [Words] = checksPage ? unchecked.map { [read($0, count: pageCount)] } ?? [] : []
        self.checksPage = !page.isEmpty
        return [info, Words("XREVRANGE", key, "+", "-", "COUNT", "\(StreamEnds.tailCount)")] + page
    }

    package func sourceReads(target: [Reply]) -> [Words] {
        sample = sample(of: target)
        guard let sample else { return [info] }
        // One more than the target has shows an entry that it lacks.
        return [info, Words("XRANGE", key, "(" + sample.state.position.lastID.text, "+", "COUNT", "\(addedMax)")]
            + sample.parts.map { read($0.ids, count: $0.entries.count + 1) }
    }

    private func sample(of replies: [Reply]) -> Sample? {
        guard let state = StreamState(replies[0]), let tail = Entry.all(in: replies[1]) else { return nil }
        let lastID: StreamID = state.position.lastID
        var sample: Sample = Sample(state: state, parts: [(min(tail.last?.id ?? .zero, lastID)...lastID, tail.reversed())])
        guard checksPage, let unchecked else { return sample }
        guard let page = Entry.all(in: replies[2]), unchecked.lowerBound <= lastID else { return nil }
        // The entries that are added during the check need none.
        let end: StreamID = min(unchecked.upperBound, lastID)
        self.unchecked = unchecked.lowerBound...end
        let pageEnd: StreamID = page.count < pageCount ? end : page[page.count - 1].id
        sample.parts.append((unchecked.lowerBound...max(unchecked.lowerBound, pageEnd), page))
        return sample
    }

    package func patch(target _: [Reply], source replies: [Reply]) -> QueuePatch {
        guard let sample = exchange(&sample, with: nil), let source = StreamState(replies[0]),
            let later = Entry.all(in: replies[1])
        else { return .none(.needsCopy) }
        let target: StreamState = sample.state
        let added: [Entry] = later.filter { $0.id <= source.position.lastID }
        let isComplete: Bool = added.count < addedMax || added.last?.id == source.position.lastID
        let (headCount, pendingMax): (Int, Int) = (headCount, max(source.pendingMax, target.pendingMax))
        entryBytes = QueuePatch.elementBytes(
            of: (replies[0].value(named: "entries")?.elements ?? []) + (replies[1].elements ?? []))
        bytes = source.length * entryBytes + source.pendingMax * 64
        guard canPatch(target, to: source, adding: added.count), let lost = lostIDs(sample, source, replies.dropFirst(2)) else {
            return .none(.needsCopy)
        }
        pendingRoom = max(pendingMax + pendingMax / 4, pendingRoom * 3 / 4)
        if !isComplete { return QueuePatch(commands: added.map(add) + trim(to: source) + [Words("XLEN", key)]) { _ in .behind } }
        if pendingMax > headCount { return .none(.behind) }
        if checksPage, let old = unchecked, let done = sample.parts.last?.ids.upperBound {
            unchecked = done < old.upperBound ? done.next.map { $0...old.upperBound } : nil
        }
        let commands: [Words] = commands(from: target, to: source, adding: added, removing: lost)
        // If XDEL has reached the end of the window, it has probably gone beyond.
        let isWindowShort: Bool = target.head.last.map { lost.contains($0.id) } == true && window < addedMax
        let wider: Int = 4 * window
        window = max(window / 2, QueuePatch.sampleCount(elementBytes: entryBytes))
        if commands.isEmpty { return .none(.current) }
        return QueuePatch(commands: commands + [Words("XINFO STREAM", key, "FULL", "COUNT", "\(headCount)")]) { [self] reply in
            guard let result = reply.flatMap(StreamState.init), result.position == source.position,
                result.length >= source.length, !result.hasReleasedEntries, result.pendingMax == source.pendingMax,
                result.groups.count == source.groups.count, source.groups.allSatisfy({ $1.matches(result.groups[$0]) })
            else { return .needsCopy }
            if result.length == source.length || !isWindowShort { return .current }
            window = wider
            return .behind
        }
    }

    /// No command returns the idempotent ids, or the order of the released entries.
    private func canPatch(_ target: StreamState, to source: StreamState, adding count: Int) -> Bool {
        if source.hasReleasedEntries { return false }
        if keepsProducers && (source.hasIdempotentIDs || source.producerSettings != target.producerSettings) { return false }
        return source.position.lastID >= target.position.lastID
            && source.position.entriesAdded - count >= target.position.entriesAdded
    }

    /// The sampled entries that only the target has. Nil if the source has one there that the target lacks.
    private func lostIDs(_ sample: Sample, _ source: StreamState, _ parts: ArraySlice<Reply>) -> Set<StreamID>? {
        let target: StreamState = sample.state
        let headEnd: StreamID = target.head.count < target.length ? target.head.last?.id ?? .zero : target.position.lastID
        let pairs: [(present: [Entry], wanted: [Entry]?)] =
            [(target.head, source.head.filter { $0.id <= headEnd })]
            + zip(sample.parts, parts).map { ($0.entries, Entry.all(in: $1)) }
        var lost: Set<StreamID> = []
        for (present, wanted) in pairs {
            guard var rest = wanted?[...] else { return nil }
            for entry in present {
                if rest.first?.id != entry.id {
                    lost.insert(entry.id)
                } else if rest.removeFirst().fields != entry.fields {
                    return nil
                }
            }
            if !rest.isEmpty { return nil }
        }
        return lost
    }

    // MARK: commands

    private func add(_ entry: Entry) -> Words { Words("XADD", key, entry.id.text) + entry.fields.map(\.content) }

    private func trim(to source: StreamState) -> [Words] {
        [source.head.first.map { Words("XTRIM", key, "MINID", $0.id.text) } ?? Words("XTRIM", key, "MAXLEN", "0")]
    }

    private func commands(from target: StreamState, to source: StreamState, adding added: [Entry], removing lost: Set<StreamID>)
        -> [Words]
    {
        // XCLAIM needs an entry, so one that is pending but already deleted exists until the groups are written.
        let placeholders: Set<StreamID> = Set(source.groups.values.flatMap(\.pending.keys).filter { $0 > target.position.lastID })
            .subtracting(added.map(\.id))
        let filler: [Reply] = [.bulk([0]), .bulk([0])]
        var commands: [Words] = (added + placeholders.map { Entry(id: $0, fields: filler) }).ordered { $0.id < $1.id }.map(add)
        let removed: Set<StreamID> = lost.union(placeholders)
        let changesEntries: Bool = !added.isEmpty || !removed.isEmpty || source.position != target.position
        for name in target.groups.keys where source.groups[name] == nil { commands.append(Words("XGROUP DESTROY", key) + [name]) }
        for (name, group) in source.groups { commands += self.commands(from: target.groups[name], to: group, named: name) }
        // XDEL raises the largest deleted ID, which XSETID can't reset to zero. So it trims wherever the source may have trimmed.
        let firstID: StreamID = source.head.first?.id ?? .last
        commands += QueuePatch.commands(Words("XDEL", key), removed.filter { $0 > firstID }.map { Array($0.text.utf8) })
        if removed.contains(where: { $0 < firstID }) { commands += trim(to: source) }
        if changesEntries {
            let position: StreamState.Position = source.position
            commands.append(
                Words(
                    "XSETID", key, position.lastID.text, "ENTRIESADDED", "\(position.entriesAdded)", "MAXDELETEDID",
                    position.maxDeletedID.text))
        }
        // A server may limit ENTRIESREAD to the stream's ENTRIESADDED, so this comes last.
        for (name, group) in source.groups {
            let old: StreamState.Group = target.groups[name] ?? StreamState.Group()
            if old.lastID == group.lastID && old.entriesRead == group.entriesRead { continue }
            commands.append(
                Words("XGROUP SETID", key) + [name] + Words(group.lastID.text, "ENTRIESREAD", "\(group.entriesRead)"))
        }
        return commands
    }

    /// Those for a group's consumers and pending entries.
    private func commands(from present: StreamState.Group?, to group: StreamState.Group, named name: [UInt8]) -> [Words] {
        var commands: [Words] = present == nil ? [Words("XGROUP CREATE", key) + [name] + Words("0")] : []
        let old: StreamState.Group = present ?? StreamState.Group()
        commands += group.consumers.subtracting(old.consumers).map { Words("XGROUP CREATECONSUMER", key) + [name, $0] }
        for (id, pending) in group.pending where old.pending[id] != pending {
            let options: Words = Words(
                "0", id.text, "TIME", "\(pending.deliveryTime)", "RETRYCOUNT", "\(pending.deliveryCount)", "FORCE",
                "JUSTID")
            commands.append(Words("XCLAIM", key) + [name, pending.consumer] + options)
        }
        let acknowledged: Words = old.pending.keys.filter { group.pending[$0] == nil }.map { Array($0.text.utf8) }
        commands += QueuePatch.commands(Words("XACK", key) + [name], acknowledged)
        return commands + old.consumers.subtracting(group.consumers).map { Words("XGROUP DELCONSUMER", key) + [name, $0] }
    }
}
