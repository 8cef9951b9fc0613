import Base
import RESP
import Structures

/// A reply to XINFO STREAM FULL.
struct StreamState {
    struct Entry {
        let id: StreamID
        let fields: [Reply]

        /// Nil unless the reply is a list of entries.
        static func all(in reply: Reply?) -> [Entry]? {
            let entries: [Entry]? = reply?.elements?.compactMap { (entry: Reply) -> Entry? in
                guard let parts = entry.elements, parts.count == 2, let id = StreamID(parts[0]) else { return nil }
                return Entry(id: id, fields: parts[1].elements ?? [])
            }
            return entries?.count == reply?.elements?.count ? entries : nil
        }
    }

    struct Position: Equatable {
        let lastID: StreamID
        let maxDeletedID: StreamID
        let entriesAdded: Int
    }

    struct Pending: Equatable {
        let consumer: [UInt8]
        let deliveryTime: Int64
        let deliveryCount: Int64
    }

    struct Group {
        var lastID: StreamID = .zero
        var entriesRead: Int64 = -1
        var consumers: Set<[UInt8]> = []
        /// It lacks entries if `pendingMax` exceeds the COUNT of the command.
        var pending: [StreamID: Pending] = [:]

        /// Delivery times don't count, because XCLAIM replaces one that is ahead of the server's clock.
        func matches(_ other: Group?) -> Bool {
            guard let other, lastID == other.lastID, entriesRead == other.entriesRead, consumers == other.consumers else {
                return false
            }
            return pending.count == other.pending.count
                && pending.allSatisfy { id, entry in
                    other.pending[id].map { $0.consumer == entry.consumer && $0.deliveryCount == entry.deliveryCount } == true
                }
        }
    }

    let length: Int
    let position: Position
    /// The first entries.
    let head: [Entry]
    private(set) var groups: [[UInt8]: Group] = [:]
    /// The most pending entries that a group has.
    private(set) var pendingMax: Int = 0
    private(set) var hasReleasedEntries: Bool = false
    let hasIdempotentIDs: Bool
    /// IDMP-DURATION and IDMP-MAXSIZE.
    let producerSettings: [Int]

    /// Nil if a field is missing, as before Redis 7.0.
    init?(_ info: Reply) {
        guard let length = info.number(named: "length"), let added = info.number(named: "entries-added"), added >= 0,
            let lastID = StreamID(info.value(named: "last-generated-id")),
            let maxDeletedID = StreamID(info.value(named: "max-deleted-entry-id")),
            let head = Entry.all(in: info.value(named: "entries"))
        else { return nil }
        self.length = max(0, min(length, 1 << 32))
        self.head = head
        position = Position(lastID: lastID, maxDeletedID: maxDeletedID, entriesAdded: added)
        hasIdempotentIDs = info.number(named: "iids-tracked") ?? 0 > 0
        let initial: StreamProducers.Summary = StreamProducers.Summary()
        producerSettings = [
            info.number(named: "idmp-duration") ?? initial.seconds, info.number(named: "idmp-maxsize") ?? initial.idsMax,
        ]
        for reply in info.value(named: "groups")?.elements ?? [] {
            guard let name = reply.value(named: "name"), let group = StreamState.group(reply) else { return nil }
            groups[name.content] = group
            pendingMax = max(pendingMax, min(reply.number(named: "pel-count") ?? 0, 1 << 32))
            if reply.number(named: "nacked-count") ?? 0 > 0 { hasReleasedEntries = true }
        }
    }

    private static func group(_ reply: Reply) -> Group? {
        guard let lastID = StreamID(reply.value(named: "last-delivered-id")) else { return nil }
        var group: Group = Group(lastID: lastID, entriesRead: reply.value(named: "entries-read")?.wholeNumber ?? -1)
        group.consumers = Set(reply.value(named: "consumers")?.elements?.compactMap { $0.value(named: "name")?.content } ?? [])
        for entry in reply.value(named: "pending")?.elements ?? [] {
            guard let parts = entry.elements, parts.count == 4, let id = StreamID(parts[0]), let time = parts[2].wholeNumber,
                let count = parts[3].wholeNumber
            else { return nil }
            group.pending[id] = Pending(consumer: parts[1].content, deliveryTime: time, deliveryCount: count)
        }
        return group
    }
}

extension StreamID {
    init?(_ reply: Reply?) {
        let parts: [UInt64] = (reply?.content ?? []).split(separator: UInt8(ascii: "-")).compactMap {
            Array($0).withView { parseUnsigned($0) }
        }
        if parts.count != 2 { return nil }
        self.init(milliseconds: parts[0], sequence: parts[1])
    }

    var text: String { "\(milliseconds)-\(sequence)" }
}
