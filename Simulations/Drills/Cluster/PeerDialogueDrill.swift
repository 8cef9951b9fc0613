import Base
import Consensus
import Database
import Node
import Storage

@testable import Simulator

/// A drill that plays the peers and clients of one real node, by default node 1 of three.
///
/// Each line of a dialogue is `actions | outputs`, and lists all outputs that are not of an ignored kind; `*` accepts any. The node
/// runs until it is idle after each `;`, while `&` joins the input of one turn. An item that begins with numbers concerns the
/// links to those peers (`PeerNotation`), and one that begins with `a:` concerns client a. Times are in milliseconds.
///
/// `wait` lets the node run, `pause` does not, and `after` requires the next output at exactly that time, or between two times.
/// `stall`, `sync` and `resume` control the disk. `show` gives an output that begins with `=`.
class PeerDialogueDrill: Drill {
    private struct PlayedLink {
        let name: String
        var hasOpening: Bool = false
        var isClogged: Bool = false
    }

    /// A follower of node 2 in term 1 with one entry, and the leader of term 2 with two. Both have committed their logs.
    private static let openings: [String: String] = [
        "follow": "start; wait 200; all link; 2 append t1 0/0 commit=1 1:version.6",
        "lead": "follow; 2 timeoutNow; all voteReply yes; all accept 2",
    ]
    private(set) lazy var solo: SoloNode = SoloNode(world)
    private lazy var notation: PeerNotation = PeerNotation(solo)
    private var played: [PlayedLink] = []
    private var readers: [(name: String, input: ReplyReader)] = []
    private var outputs: [String] = []
    private var ignored: Set<String> = ["hello", "keepalive", "snapshot", "debug", "info", "notice", "disk", "dial", "address"]
    /// How the peers answer keepalives, which of them send nothing by themselves, and which answer heartbeats.
    private var keepalives: [String: DialogueWords] = [:]
    private var silent: Set<String> = []
    private var responsive: Set<String> = []
    private var term: UInt64?
    private var hasCampaigned: Bool = false
    private var stateFile: [UInt8] = []

    override class func configure(_ options: inout RunOptions, _ random: inout RandomGenerator) { options.nodeCount = 1 }

    override func begin() throws(Violation) {
        solo.observe = { [unowned self] in observe($0) }
        solo.set("members", 3)
    }

    override func finish() throws(Violation) {}

    func play(_ dialogue: String) throws(Violation) {
        for line in DialogueWords.split(dialogue, "\n") where line.first != "#" {
            world.note(line)
            let sides: [String] = DialogueWords.split(line, "|") + [""]
            defer { outputs = [] }
            do throws(Violation) { try perform(sides[0]) } catch { throw Violation(error.kind, "'\(line)': \(error.message)") }
            let (found, expected): ([String], [String]) = (
                bySource(outputs), bySource(DialogueWords.split(sides[1], ";").flatMap(expand))
            )
            try require(
                sides[1] == "*" || found.elementsEqual(expected) { $0.matches($1) },
                "'\(line)' gives '\(found.joined(separator: "; "))'")
        }
    }

    private func bySource(_ items: [String]) -> [String] {
        items.map { (source: String($0.prefix { $0 != " " }), text: $0) }.sorted { $0.source < $1.source }.map(\.text)
    }

    private func expand(_ item: String) -> [String] {
        let first: Substring = item.prefix { $0 != " " }
        if first == "=" { return [item] }
        if first.last == "×" {
            return (0..<(Int(first.dropLast()) ?? 0)).flatMap { _ in expand(String(item.dropFirst(first.count + 1))) }
        }
        let names: [String] =
            first == "all"
            ? solo.options.members.filter { $0.id != solo.options.id }.map(\.id.description)
            : DialogueWords.split(String(first), ",")
        return names.map { $0 + item[first.endIndex...] }
    }

    // MARK: actions

    private func perform(_ actions: String) throws(Violation) {
        for turn in DialogueWords.split(actions, ";") {
            // `3× x & y` repeats both.
            let count: Int? = Int(turn.prefix { $0 != "×" })
            let items: [String] = DialogueWords.split(count == nil ? turn : String(turn.drop { $0 != " " }), "&").flatMap(expand)
            for _ in 0..<(count ?? 1) {
                for item in items {
                    var words: DialogueWords = DialogueWords(item)
                    let first: String = words.next()
                    if first.last == ":" {
                        request(words.plain, from: first)
                    } else if let peer = UInt64(first.prefix(while: \.isNumber)) {
                        try act(as: peer, on: first, words.next(), &words)
                    } else {
                        try act(first, words)
                    }
                }
                try solo.settle()
            }
        }
    }

    private func act(_ verb: String, _ words: DialogueWords) throws(Violation) {
        func span(_ place: Int) -> Nanoseconds { .microseconds(UInt64(((Double(words.plain[place]) ?? 0) * 1000).rounded())) }
        switch verb {
        case "set": for (name, value) in words.labelled.sorted(by: <) { solo.set(name, DialogueWords.number(value)) }
        case "watch": ignored.subtract(words.plain)
        case "ignore": ignored.formUnion(words.plain)
        case "start":
            (played, readers, term, hasCampaigned) = ([], [], nil, false)
            try solo.start(entropy: random.next())
            solo.node.beginBusyKeepalives = { [unowned self] busy in for id in busy.links.sorted() { take(busy.frame, on: id) } }
        case "wipe":
            solo.disk.files = solo.disk.files.filter { !$0.key.text.hasPrefix(words.plain.first ?? "") }
            (notation, keepalives, silent, responsive) = (PeerNotation(solo), [:], [], [])
        case "copyStateFile":
            stateFile =
                solo.disk.contents.filter { $0.key.text.hasPrefix("state") }.max { $0.key.text < $1.key.text }?.value ?? []
        case "stop": solo.handle(.shutdownRequested)
        case "stall", "resume": solo.isDiskStalled = verb == "stall"
        case "sync": try solo.completeDiskOperations()
        case "wait": try solo.run(through: solo.instant + span(0))
        case "pause": solo.skipped = solo.skipped + span(0)
        case "after": try awaitOutput(from: solo.instant + span(0), through: solo.instant + span(words.plain.count - 1))
        case "show":
            let values: [String] = try words.plain.map { name throws(Violation) in try value(name) }
            outputs.append("= " + values.joined(separator: " "))
        default:
            guard let opening = Self.openings[verb] else { unreachable("'\(verb)' is an action") }
            let earlier: [String] = outputs
            try perform(opening)
            outputs = earlier
        }
    }

    /// The next output comes in this interval. A turn just before it must not bring it forward. Nanoseconds don't count.
    private func awaitOutput(from first: Instant, through last: Instant) throws(Violation) {
        let (count, start): (Int, Instant) = (outputs.count, solo.instant)
        try solo.run(through: Instant(nanoseconds: first.nanoseconds - 1000)) { outputs.count > count }
        solo.requestTurn()
        try solo.settle()
        try require(outputs.count == count, "\(outputs[count...]) comes after \((solo.instant - start).rawValue / 1000) µs")
        try require(try solo.run(through: last + Nanoseconds(100)) { outputs.count > count }, "nothing happens in time")
    }

    /// A property of the node, or an INFO field.
    private func value(_ name: String) throws(Violation) -> String {
        let raft: Raft = solo.node.raft
        switch name {
        case "role": return "\(raft.role)"
        case "vote": return "\(raft.vote ?? NodeID(0))"
        case "log": return "\(raft.baseIndex)..\(raft.lastIndex)"
        case "commit": return "\(raft.commitIndex)"
        case "cache": return "\(raft.firstCachedIndex):\(raft.log.cachedBytes)"
        case "shared": return "\(raft.entries(from: raft.lastIndex, through: raft.lastIndex)?.first?.payload.shared != nil)"
        case "addresses": return raft.configuration.addresses.map { $0.suffix(12) }.joined(separator: ",")
        case "timer": return "\(((raft.nextDeadline - solo.instant).rawValue + 100) / 1_000_000)"
        case "turns": return "\(exchange(&solo.turnCount, with: 0))"
        case "defersPolling": return "\(solo.node.canDeferClientPolling)"
        case "poolBytes":
            let buffers: Int = Int(try value("node_buffer_bytes")) ?? 0
            let others: Int = buffers + solo.node.machine.usedMemory + raft.log.cachedBytes
            return "\((Int(try value("node_memory_used_bytes")) ?? 0) - others)"
        case "leak": return solo.node.leak ?? "none"
        case "time": return "\(((Int64(try value("server_time_usec")) ?? 0) - solo.trueWall) / 1000)"
        default:
            let sections: [String: String] = [
                "server_time_usec": "server", "storage_warning": "persistence", "node_memory_used_bytes": "memory",
                "node_buffer_bytes": "memory",
            ]
            try perform("info: INFO \(sections[name] ?? "coracle")")
            let reply: String = outputs.lastIndex { $0.hasPrefix("info:") }.map { outputs.remove(at: $0) } ?? ""
            return DialogueWords.split(reply, "\n").first { $0.hasPrefix("\(name):") }.map {
                String($0.dropFirst(name.count + 1).dropLast())
            } ?? "missing"
        }
    }

    private func request(_ words: [String], from client: String) {
        let place: Int = readers.firstIndex { $0.name == client } ?? readers.count
        let (id, buffer): (ConnectionID, ByteBuffer) = (ConnectionID(UInt64(place + 1)), ByteBuffer())
        if place == readers.count {
            readers.append((client, ReplyReader()))
            solo.handle(.clientOpened(id, address: "\(client)1", local: "node:7000"))
            solo.node.confirmUsers(for: id)
        }
        appendRequest(words.map(DialogueWords.bytes), to: buffer)
        withExtendedLifetime(buffer) { solo.handle(.clientBytes(id, buffer.view)) }
    }

    private func act(as peer: UInt64, on name: String, _ verb: String, _ words: inout DialogueWords) throws(Violation) {
        if ["link", "connect", "dialled"].contains(verb) { played.append(PlayedLink(name: name)) }
        let place: Int = played.lastIndex { $0.name == name } ?? -1
        let (id, node): (PeerLinkID, NodeID) = (PeerLinkID(UInt64(place + 1)), NodeID(UInt32(peer)))
        if verb == "link" || verb == "connect" { solo.handle(.peerAccepted(id, address: "from\(name)")) }
        var (type, payload): (UInt8, [UInt8])
        switch verb {
        case "connect": return
        case "dialled": return solo.handle(.peerDialled(id, to: node))
        case "unreachable": return solo.handle(.peerDialFailed(to: node, reason: words.next()))
        case "authenticated": return solo.handle(.peerAuthenticated(id, node: node, by: .secret))
        case "close": return solo.handle(.peerClosed(id))
        case "silent": return silent.formSymmetricDifference([name])
        case "responsive": return responsive.formSymmetricDifference([name])
        case "clogged":
            played[place].isClogged.toggle()
            return flush(id)
        case "bytes": return raw(words.plain).withView { solo.handle(.peerBytes(id, $0)) }
        case "frame": (type, payload) = (UInt8(words.next()) ?? 0, raw(words.plain))
        case "link", "hello": (type, payload) = (1, notation.hello(from: peer, words))
        case "keepalive": (type, payload, keepalives[name]) = (6, notation.keepalive(words), words)
        case "busyKeepalive": (type, payload) = (10, notation.term(&words) + [words.next() == "yes" ? 1 : 0])
        case "stateFile": (type, payload) = (17, raw(["1", "\(stateFile.count)", "0"]) + stateFile)
        case "proposals":
            (type, payload) = (4, notation.term(&words))
            payload += notation.batch(
                words.next(), owner: words["owner"] ?? peer, incarnation: words["incarnation"] ?? 100, first: words["first"] ?? 1)
        default: (type, payload) = (3, notation.message(verb, &words))
        }
        // These labels damage the frame.
        if let size = words["size"].map(Int.init) { payload = Array((payload + [UInt8](repeating: 0, count: size)).prefix(size)) }
        if let last = words["lastByte"] { payload[payload.count - 1] = UInt8(last) }
        PeerNotation.frame(type, payload, setting: words["headerByte"].map(Int.init)).withView { solo.handle(.peerBytes(id, $0)) }
    }

    /// `5` has eight bytes, `5/1` has one, `'text` is text, and `cluster` is the cluster id.
    private func raw(_ words: [String]) -> [UInt8] {
        words.map { (word: String) -> [UInt8] in
            if word == "cluster" {
                return PeerNotation.bytes(solo.options.clusterID.high) + PeerNotation.bytes(solo.options.clusterID.low)
            }
            if word.first == "'" { return DialogueWords.bytes(String(word.dropFirst())) }
            let parts: [UInt64] = DialogueWords.split(word, "/").map(DialogueWords.number) + [8]
            return PeerNotation.bytes(parts[0], Int(parts[1]))
        }.reduce([], +)
    }

    // MARK: outputs

    private func emit(_ kind: String, _ text: String) {
        world.note("    \(text.prefix(300))")
        if !ignored.contains(kind) { outputs.append(text) }
    }

    private func observe(_ effects: NodeEffects) {
        let raft: Raft = solo.node.raft
        if let before = exchange(&term, with: raft.term.rawValue), before != raft.term.rawValue {
            if raft.vote == solo.options.id && !exchange(&hasCampaigned, with: true) {
                notation.skips.append((before, (raft.term.rawValue - before - 1) % 65_536))
            }
            emit("term", "term \(notation.shown(raft.term.rawValue))")
        }
        if Set(effects.peerOutput).count < effects.peerOutput.count { emit("fault", "a link is listed twice") }
        effects.peerOutput.forEach(flush)
        for id in effects.clientOutput {
            guard let buffer = solo.node.output(of: id) else { continue }
            let (name, input): (String, ReplyReader) = readers[Int(id.rawValue) - 1]
            if name == "slow:" { continue }
            input.append(buffer.view)
            buffer.consume(buffer.count)
            while case .reply(let reply) = input.next() { emit(name, "\(name) \(reply.plain)") }
        }
        for line in effects.log where !line.message.hasSuffix("requirepass") {
            emit("\(line.level)", "\(line.level) \(line.message)")
        }
        for operation in effects.disk {
            if case .write = operation.action { emit("disk", "disk write") }
            if case .read = operation.action { emit("disk", "disk read") }
        }
        for (node, address) in effects.addresses { emit("address", "\(node) address \(address)") }
        for node in effects.dial { emit("dial", "\(node) dial") }
        // The client of this name never reads.
        for (id, _) in effects.awaitOutput where readers[Int(id.rawValue) - 1].name != "slow:" {
            solo.handle(.clientOutputSent(id))
        }
        for (id, _) in effects.closeClients {
            emit("closed", "\(readers[Int(id.rawValue) - 1].name) closed")
            solo.handle(.clientClosed(id))
        }
        for id in effects.closePeers {
            emit("closed", "\(played[Int(id.rawValue) - 1].name) closed")
            solo.handle(.peerClosed(id))
        }
        if let code = effects.exit { emit("exit", "exit \(code)") }
    }

    /// Sends like a vectored write that the socket accepts only in part.
    private func flush(_ id: PeerLinkID) {
        guard let output = solo.node.output(of: id), !played[Int(id.rawValue) - 1].isClogged else { return }
        var bytes: [UInt8] = []
        while !output.isEmpty {
            let (start, count): (Int, Int) = (bytes.count, min(output.count, 1 + random.index(below: output.count * 2)))
            while case let offset = bytes.count - start, offset < count {
                let part: ByteView = output.view(at: offset)
                if part.isEmpty { return emit("fault", "a link's output ends early") }
                bytes += part.slice(0, min(part.count, count - offset, 1 + random.index(below: count * 2))).array
            }
            if count == output.count { output.removeAll() } else { output.consume(count) }
        }
        take(bytes, on: id)
    }

    private func take(_ bytes: [UInt8], on id: PeerLinkID) {
        let place: Int = Int(id.rawValue) - 1
        let name: String = played[place].name
        func answer(_ type: UInt8, _ payload: [UInt8]) {
            if !silent.contains(name) { PeerNotation.frame(type, payload).withView { solo.handle(.peerBytes(id, $0)) } }
        }
        bytes.withView { view in
            world.trace.add(view)
            var (rest, size): (ByteView, Int) = (view, 0)
            while let frame = try? PeerFrame.decode(rest, payloadLimit: .max, consumed: &size) {
                rest = rest.dropFirst(size)
                if frame.type == .keepalive { answer(6, notation.keepalive(keepalives[name] ?? DialogueWords(""))) }
                if frame.type == .snapshot && !exchange(&played[place].hasOpening, with: true) { answer(5, frame.payload.array) }
                if frame.type == .keepalive && ignored.contains("keepalive") { continue }
                let words: [String] = notation.words(of: frame)
                // Ignoring heartbeats does not hide read rounds.
                emit(words[words.count - 1].hasPrefix("round=") ? "round" : words[0], "\(name) \(words.joined(separator: " "))")
                if words[0] == "heartbeat" && responsive.contains(name) { answer(3, [9] + raw(["\(term ?? 0)", "0"])) }
            }
            if !rest.isEmpty { emit("fault", "\(name) gets a damaged frame") }
        }
    }
}

extension DrillSuite where Self: PeerDialogueDrill {
    static func dialogues(_ texts: KeyValuePairs<String, String>) -> [Exercise] {
        texts.map { name, text in exercise(name) { (drill: Self) in { () throws(Violation) in try drill.play(text) } } }
    }
}
