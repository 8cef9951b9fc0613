import Base
import Database
import Structures

/// Several clients block on the same streams, in one shard and across shards. XREAD returns each entry after its id, in order.
/// XREADGROUP gives each entry to one consumer, for which it stays pending. No reader stays blocked while there is an entry for it.
final class StreamReaderApplication: Application {
    override class var name: String { "streamReaders" }

    private struct Entry: Equatable {
        let id: StreamID
        let token: String
    }

    private struct GroupEntry: Hashable {
        let stream: String
        let group: String
        let token: String
    }

    private static let groups: [String] = ["first", "second"]

    private lazy var streams: [String] = tags.prefix(3).map { "feed" + $0 }
    private lazy var missingGroups: [[String]] = streams.flatMap { stream in Self.groups.map { [stream, $0] } }
    private var readers: [Client] = []
    private var consumers: [Client] = []
    private var endlessWaits: EndlessWaits = EndlessWaits()
    /// By stream: the entries whose XADD has been answered.
    private var added: [String: [Entry]] = [:]
    private var refusedTokens: Set<String> = []
    /// By client and stream: the last id that XREAD has returned.
    private var cursors: [Int: [String: StreamID]] = [:]
    /// What each XREAD has returned, and after which id; nil for `$`.
    private var reads: [(stream: String, after: StreamID?, entries: [Entry])] = []
    /// The consumer that has received an entry. Each connection is another consumer.
    private var receivers: [GroupEntry: String] = [:]
    /// True once XACK has been answered.
    private var acknowledged: [GroupEntry: Bool] = [:]
    /// By consumer: what it has yet to acknowledge, and the COUNT of its read that has no reply.
    private var unacknowledged: [String: [(entry: GroupEntry, id: StreamID)]] = [:]
    private var unansweredCounts: [String: Int] = [:]

    /// A restored cluster may have these streams.
    override func addClients() {
        if world.startingPoint != nil { return }
        readers = addClients(2)
        consumers = addClients(3)
        addClients(1)
    }

    override func releaseBlockedClients() { endlessWaits.release(connections) }

    override func sendBatch(_ client: Client, _ link: Link, to buffer: ByteBuffer) {
        if endlessWaits.holdsBack(client, world) { return client.send("PING", .any, to: buffer) }
        var keys: [String] = streams
        client.random.permute(&keys)
        // Most clients meet at the first stream.
        keys = client.random.chance(1, in: 3) ? [streams[0]] : Array(keys.prefix(1 + client.random.index(below: keys.count)))
        if readers.contains(where: { $0 === client }) { return read(keys, client, link, to: buffer) }
        if !missingGroups.isEmpty { return createGroups(from: client, to: buffer) }
        if consumers.contains(where: { $0 === client }) { return consume(keys, client, link, to: buffer) }
        add(to: client.random.chance(1, in: 3) ? keys + [keys[0]] : [keys[0]], from: client, to: buffer)
    }

    private func drawOptions(_ client: Client) -> (count: Int, timeout: Int) {
        client.leavesEarly = phase == .safety && client.random.chance(1, in: 30)
        return (client.random.choice(of: [1, 2, 10]), client.random.choice(of: phase == .safety ? [1, 20, 300, 0, 0] : [20]))
    }

    // MARK: writing

    private func createGroups(from client: Client, to buffer: ByteBuffer) {
        for names in missingGroups {
            send(["XGROUP", "CREATE"] + names + ["0", "MKSTREAM"], from: client, to: buffer) {
                [unowned self] reply throws(Violation) in
                guard let reply else { return }
                if reply != .ok && !reply.isError("BUSYGROUP ") { throw unexpected(reply, to: "XGROUP CREATE") }
                missingGroups.removeAll { $0 == names }
            }
        }
    }

    private func add(to keys: [String], from client: Client, to buffer: ByteBuffer) {
        let tokens: [String] = keys.map { _ in client.nextToken() }
        let commands: [[String]] = zip(keys, tokens).map { ["XADD", $0, "*", "token", $1] }
        let check: (Reply?) throws(Violation) -> Void = { [unowned self] reply throws(Violation) in
            guard let reply else { return refusedTokens.formUnion(tokens) }
            let ids: [StreamID] = (reply.elements ?? [reply]).compactMap(Self.id)
            if ids.count != keys.count { throw unexpected(reply, to: "XADD") }
            for place in keys.indices { added[keys[place], default: []].append(Entry(id: ids[place], token: tokens[place])) }
        }
        if keys.count == 1 { return send(commands[0], from: client, to: buffer, check) }
        sendTransaction(commands, from: client, to: buffer, check)
    }

    // MARK: XREAD

    private func read(_ keys: [String], _ client: Client, _ link: Link, to buffer: ByteBuffer) {
        let (count, timeout): (Int, Int) = drawOptions(client)
        let starts: [StreamID?] = keys.map { key in
            timeout != 0 && client.random.chance(1, in: 6) ? nil : cursors[client.index]?[key] ?? .zero
        }
        let known: [StreamID] = keys.map { added[$0]?.last?.id ?? .zero }
        if timeout == 0 {
            endlessWaits.add(client, link) { [unowned self] in
                zip(keys, starts).contains { stream($0)?.entries.lastID ?? .zero > $1 ?? .zero }
            }
        }
        let words: [String] =
            ["XREAD", "COUNT", "\(count)", "BLOCK", "\(timeout)", "STREAMS"] + keys + starts.map { $0.map(Self.text) ?? "$" }
        send(words, from: client, to: buffer) { [unowned self, unowned client] reply throws(Violation) in
            guard let reply else { return }
            let found: [String: [Entry]] = try entries(in: reply, of: keys, count: count, timeout: timeout)
            for (place, key) in keys.enumerated() {
                let entries: [Entry] = found[key] ?? []
                let isShort: Bool = starts[place].map { entries.count < count && entries.last?.id ?? $0 < known[place] } ?? false
                if isShort || starts[place] == nil && entries.first.map({ $0.id <= known[place] }) == true {
                    throw Violation(.delivery, "\(key) had the entry \(Self.text(known[place])), but \(words) returns \(reply)")
                }
                guard let last = entries.last else { continue }
                reads.append((key, starts[place], entries))
                cursors[client.index, default: [:]][key] = last.id
            }
        }
    }

    // MARK: XREADGROUP

    private func consume(_ keys: [String], _ client: Client, _ link: Link, to buffer: ByteBuffer) {
        let consumer: String = "c\(link.number)"
        for (entry, id) in unacknowledged.removeValue(forKey: consumer) ?? [] where client.random.chance(2, in: 3) {
            acknowledged[entry] = false
            send(["XACK", entry.stream, entry.group, Self.text(id)], from: client, to: buffer) {
                [unowned self] reply throws(Violation) in
                if let reply, reply != .integer(1) { throw unexpected(reply, to: "XACK") }
                acknowledged[entry] = reply.map { _ in true }
            }
        }
        let (count, timeout): (Int, Int) = drawOptions(client)
        let group: String = Self.groups[client.random.chance(1, in: 4) ? 1 : 0]
        if timeout == 0 {
            endlessWaits.add(client, link) { [unowned self] in
                keys.contains { key in stream(key).map { $0.entries.lastID ?? .zero > Self.lastID(of: group, in: $0) } ?? false }
            }
        }
        unansweredCounts[consumer] = count
        let words: [String] = ["XREADGROUP", "GROUP", group, consumer, "COUNT", "\(count)", "BLOCK", "\(timeout)", "STREAMS"]
        send(words + keys + keys.map { _ in ">" }, from: client, to: buffer) { [unowned self] reply throws(Violation) in
            unansweredCounts[consumer] = nil
            guard let reply else { return }
            let found: [String: [Entry]] = try entries(in: reply, of: keys, count: count, timeout: timeout)
            for key in keys {
                guard let entries = found[key] else { continue }
                reads.append((key, nil, entries))
                for entry in entries {
                    let taken: GroupEntry = GroupEntry(stream: key, group: group, token: entry.token)
                    if let other = receivers.updateValue(consumer, forKey: taken) {
                        throw Violation(.delivery, "\(taken) goes to both \(other) and \(consumer)")
                    }
                    unacknowledged[consumer, default: []].append((taken, entry.id))
                }
            }
        }
    }

    // MARK: replies and states

    private static func text(_ id: StreamID) -> String { "\(id.milliseconds)-\(id.sequence)" }

    private static func id(_ reply: Reply) -> StreamID? {
        guard let parts = reply.text?.split(separator: "-").compactMap({ UInt64($0) }), parts.count == 2 else { return nil }
        return StreamID(milliseconds: parts[0], sequence: parts[1])
    }

    private static func entries(in list: Reply) -> [Entry] {
        list.items.compactMap { (item: Reply) in
            guard let id = item.items.first.flatMap(id), let token = item.items.last?.texts?.last else { return nil }
            return Entry(id: id, token: token)
        }
    }

    /// By stream.
    private func entries(in reply: Reply, of keys: [String], count: Int, timeout: Int) throws(Violation) -> [String: [Entry]] {
        if reply == .null && timeout != 0 { return [:] }
        // RESP3 has a map, and RESP2 an array of pairs.
        let flat: [Reply] = reply.items.first?.text == nil ? reply.items.flatMap(\.items) : reply.items
        var (found, rest): ([String: [Entry]], ArraySlice<String>) = ([:], keys[...])
        for place in stride(from: 1, to: flat.count, by: 2) {
            let entries: [Entry] = Self.entries(in: flat[place])
            rest = rest.drop { $0 != flat[place - 1].text }
            guard let key = rest.popFirst(), (1...count).contains(entries.count) else { throw unexpected(reply, to: "a read") }
            found[key] = entries
        }
        if found.isEmpty { throw unexpected(reply, to: "a read") }
        return found
    }

    private func stream(_ key: String) -> StreamValue? { world.currentEntry(of: key)?.collection as? StreamValue }

    private static func lastID(of group: String, in stream: StreamValue) -> StreamID {
        Array(group.utf8).withView { stream.group($0)?.lastID } ?? .zero
    }

    // MARK: the end

    override func checkFinalState() throws(Violation) {
        for key in streams where !readers.isEmpty {
            let reader: StateReader = world.reader(of: key, in: world.finalStates)
            let all: [Entry] = Self.entries(in: reader.ask("XRANGE \(key) - +", in: 0))
            let tokens: Set<String> = Set(all.map(\.token))
            if tokens.count < all.count || !tokens.isDisjoint(with: refusedTokens) || !(added[key] ?? []).allSatisfy(all.contains)
            {
                throw Violation(.exactlyOnce, "\(key) has lost an entry, has one twice, or has a refused one")
            }
            for (stream, after, entries) in reads where stream == key {
                if all.drop(while: { entry in after.map { entry.id <= $0 } ?? (entry != entries[0]) }).starts(with: entries) {
                    continue
                }
                throw Violation(.delivery, "a read of \(key) after \(after.map(Self.text) ?? "$") has returned \(entries)")
            }
            for group in Self.groups where !missingGroups.contains([key, group]) { try check(group, of: key, all, reader) }
        }
    }

    private func check(_ group: String, of key: String, _ all: [Entry], _ reader: StateReader) throws(Violation) {
        let pending: [Reply] = reader.ask("XPENDING \(key) \(group) - + \(all.count + 1)", in: 0).items
        let info: [Reply] = reader.ask("XINFO GROUPS \(key)", in: 0).items.first { $0.items.contains(.text(group)) }?.items ?? []
        let lastID: StreamID = info.drop { $0 != .text("last-delivered-id") }.dropFirst().first.flatMap(Self.id) ?? .zero
        var lostCounts: [String: Int] = [:]
        for entry in all {
            let name: GroupEntry = GroupEntry(stream: key, group: group, token: entry.token)
            let owner: String? = pending.first { $0.items.first.flatMap(Self.id) == entry.id }?.items[1].text
            let isCorrect: Bool
            if entry.id > lastID {
                isCorrect = owner == nil && receivers[name] == nil
            } else if let receiver = receivers[name] {
                isCorrect = owner == nil ? acknowledged[name] != nil : owner == receiver && acknowledged[name] != true
            } else {
                lostCounts[owner ?? "", default: 0] += 1
                let mayBeLost: Bool = lostCounts[owner ?? ""] ?? 0 <= unansweredCounts[owner ?? ""] ?? 0
                isCorrect = world.tolerates(.groupReplyLost, if: mayBeLost)
            }
            if isCorrect { continue }
            throw Violation(
                .delivery,
                "\(name) was received by \(receivers[name] ?? "no consumer"), and is pending for \(owner ?? "none"); "
                    + "its id is \(Self.text(entry.id)), and the group is at \(Self.text(lastID))")
        }
    }
}
