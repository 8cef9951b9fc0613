import Base
import Database
import JSON
import ReferenceModel
import Structures

/// Compares the streams and documents that an entry has changed with the model. It finds a wrong side effect that no client reads,
/// or that no command shows. It runs no commands, which would count in the node's statistics.
struct ValueAudit {
    /// The model's values at the last comparison, by database and key.
    private var compared: [Int: [String: ReferenceModel.Value]] = [:]

    /// Describes the first difference, if there is one.
    mutating func difference(between state: StateMachine, and model: Model) -> String? {
        for database in Model.databases {
            for key in model.data.keys[database, default: [:]].keys.sorted() {
                guard let value = model.data.live(key, in: database)?.value, ["stream", "ReJSON-RL"].contains(value.type),
                    compared[database, default: [:]].updateValue(value, forKey: key) != value
                else { continue }
                let entry: StoredKey? = Array(key.utf8).withView { state.internals.keyspace(at: Int64(database))?.find($0) }
                if let difference = difference(entry, value, state, now: model.data.now) {
                    return "\(key) in database \(database) \(difference)"
                }
            }
        }
        return nil
    }

    private func difference(_ entry: StoredKey?, _ value: ReferenceModel.Value, _ state: StateMachine, now: Int) -> String? {
        if case .json(let expected) = value, let document = entry.flatMap(state.internals.json(of:)) {
            let text: ByteBuffer = ByteBuffer()
            var writer: JSONTextWriter = JSONTextWriter(document)
            _ = writer.run(into: text, limit: .max)
            return text.view.array.elementsEqual(expected.text.utf8)
                ? nil : "is \(text.view.text), but the model has \(expected.text)"
        }
        guard case .stream(let expected) = value, let entry, entry.holds(.stream),
            case .stream(let stream) = entry.collection.typed
        else { return "is not of the type \(value.type)" }
        let (found, wanted): ([Fact], [Fact]) = (facts(of: stream, now: now), facts(of: expected, now: now))
        if found == wanted { return nil }
        let place: Int = zip(found, wanted).prefix { $0 == $1 }.count
        return "has \(Array(found.dropFirst(place).prefix(2))), but the model has \(Array(wanted.dropFirst(place).prefix(2)))"
    }

    /// A part of a stream's state.
    enum Fact: Equatable {
        case position(last: StreamID, maxDeleted: StreamID, entriesAdded: Int)
        case entry(StreamID)
        case group(String, last: StreamID, entriesRead: Int)
        case consumer(String, seenTime: Int, activeTime: Int)
        case pending(StreamID, consumer: String, deliveryTime: Int, deliveryCount: Int)
        case released(StreamID)
        case producers(seconds: Int, idsMax: Int, added: Int, duplicates: Int)
        case idempotentID(StreamID, producer: String)
    }

    private func facts(of stream: StreamValue, now: Int) -> [Fact] {
        let position: StreamValue.Position = stream.position
        var facts: [Fact] = [
            .position(last: position.lastID, maxDeleted: position.maxDeletedID, entriesAdded: Int(position.entriesAdded))
        ]
        stream.entries.forEach {
            facts.append(.entry($0.id))
            return true
        }
        stream.forEachGroup { group in
            facts.append(.group(group.name.text, last: group.lastID, entriesRead: Int(group.entriesRead)))
            group.forEachConsumer { facts.append(.consumer($0.text, seenTime: Int($1.seenTime), activeTime: Int($1.activeTime))) }
            group.forEachPending { id, pending in
                let owner: String = group.consumerName(pending.consumer).text
                facts.append(
                    .pending(id, consumer: owner, deliveryTime: Int(pending.shownTime), deliveryCount: Int(pending.deliveryCount))
                )
                return true
            }
            facts += group.releasedEntries.map { .released($0.id) }
        }
        let summary: StreamProducers.Summary = stream.producerSummary
        facts.append(
            .producers(
                seconds: summary.seconds, idsMax: summary.idsMax, added: Int(summary.added), duplicates: Int(summary.duplicates)))
        var records: [(StreamID, String)] = []
        stream.producers?.forEach {
            // Expired ids are freed lazily.
            if Int($0.id.milliseconds) > now - 1000 * summary.seconds { records.append(($0.id, $0.producer.text)) }
            return true
        }
        return facts + records.sorted(by: <).map { .idempotentID($0.0, producer: $0.1) }
    }

    private func facts(of stream: Stream, now: Int) -> [Fact] {
        func id(_ id: Stream.ID) -> StreamID { StreamID(milliseconds: id.time, sequence: id.sequence) }
        var facts: [Fact] = [
            .position(last: id(stream.lastID), maxDeleted: id(stream.maxDeletedID), entriesAdded: stream.entriesAdded)
        ]
        facts += stream.entries.map { .entry(id($0.id)) }
        for (name, group) in stream.groups.sorted(by: { $0.key < $1.key }) {
            facts.append(.group(name, last: id(group.lastID), entriesRead: group.entriesRead ?? -1))
            facts += group.consumers.sorted { $0.key < $1.key }.map {
                .consumer($0.key, seenTime: $0.value.seenTime, activeTime: $0.value.activeTime ?? -1)
            }
            facts += group.pendingEntries().map {
                .pending(
                    id($0.key), consumer: $0.value.consumer, deliveryTime: $0.value.deliveryTime,
                    deliveryCount: $0.value.deliveryCount)
            }
            facts += group.pendingEntries(of: "").sorted { $0.value.release < $1.value.release }.map { .released(id($0.key)) }
        }
        let producers: Stream.Producers = stream.producers
        facts.append(
            .producers(
                seconds: producers.seconds, idsMax: producers.idsMax, added: producers.addedCount,
                duplicates: producers.duplicateCount))
        return facts
            + producers.records(at: now).map { (id($0.id), $0.producer) }.sorted(by: <).map {
                .idempotentID($0.0, producer: $0.1)
            }
    }
}
