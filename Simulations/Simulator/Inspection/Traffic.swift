import Base
import Node

/// What has passed over the connections of one incarnation of a node. It is counted on the wire, so it needs nothing from the
/// workloads.
final class Traffic {
    /// The requests with one command name. `open` ones have no reply yet, or one that does not say whether they were executed.
    struct Calls {
        var succeeded: Int = 0
        var failed: Int = 0
        var open: Int = 0
        /// The requests that the node must have timed, and the time from receipt to reply summed over all requests.
        var timed: Int = 0
        var nanoseconds: Int = 0
    }

    var calls: [String: Calls] = [:]
    var errors: [String: Int] = [:]
    /// GET replies with and without a value.
    var hits: Int = 0
    var misses: Int = 0
    var bytesIn: Int = 0
    /// The part of `bytesIn` on connections that the node has closed. It ignores their input from some point on.
    var bytesOfClosed: Int = 0
    /// A script's calls count like a client's, but are not on the wire.
    var hasScripts: Bool = false
    var wasReset: Bool = false
    /// A client has changed a parameter of SLOWLOG or LATENCY.
    var wasConfigured: Bool = false
    var wasAskedToSave: Bool = false
    /// While there is a monitor: since when, and per command name how many more lines it has got than it is owed.
    var monitoredSince: Instant = .never
    var monitorBalance: [String: Int] = [:]
}

/// Pairs the requests of one client connection with their replies.
final class Wire {
    private typealias Request = (name: String, at: Instant)

    /// The commands that can begin or end a transaction. They have no latency of their own.
    private static let transactionCommands: [String] = ["multi", "exec", "discard", "reset", "kv.once"]

    /// A command that the cluster version does not have yet is as unknown as any other.
    private static let errorsWithoutCommand: [StaticString] = [
        "-ERR unknown", "-ERR this command can be used when", "-ERR the command has", "-ERR max number", "-ERR Protocol error",
    ]

    let id: ConnectionID
    let address: String
    let local: String
    let openedAt: Instant
    private let traffic: Traffic
    private let input: ByteBuffer = ByteBuffer(capacity: 64)
    private let output: ByteBuffer = ByteBuffer(capacity: 64)
    private var waiting: RingBuffer<Request> = RingBuffer()
    /// The commands after MULTI.
    private var queued: [String]?
    private var bytesIn: Int = 0
    private(set) var isClosing: Bool = false
    /// False once replies may be missing, or may be confused with messages.
    private(set) var isPaired: Bool = true
    var isOpen: Bool = true

    init(_ id: ConnectionID, address: String, local: String, at now: Instant, _ traffic: Traffic) {
        (self.id, self.address, self.local, self.traffic, openedAt) = (id, address, local, traffic, now)
    }

    var isIdle: Bool { isPaired && waiting.isEmpty && !isClosing }
    var queuedCount: Int? { queued?.count }
    var incompleteBytes: Int { input.count }

    func close() {
        if !isClosing { traffic.bytesOfClosed += bytesIn }
        isClosing = true
    }

    func received(_ bytes: ByteView, at now: Instant) {
        bytesIn += bytes.count
        traffic.bytesIn += bytes.count
        if isClosing { traffic.bytesOfClosed += bytes.count }
        input.append(bytes)
        while let end = requestEnd() {
            defer { input.consume(end) }
            let name: String = Wire.word(0, of: input.view)
            if name.isEmpty && input.view[0] != UInt8(ascii: "*") { continue }
            switch name {
            case "eval", "evalsha", "eval_ro", "evalsha_ro", "fcall", "fcall_ro", "kv.once": traffic.hasScripts = true
            case "monitor", "sync": isPaired = false
            case "client": if Wire.word(1, of: input.view) == "reply" { isPaired = false }
            case "config":
                if Wire.word(1, of: input.view) == "resetstat" { traffic.wasReset = true }
                let names: [String] =
                    Wire.word(1, of: input.view) == "set" ? [2, 4, 6].map { Wire.word($0, of: input.view) } : []
                if names.contains(where: { $0.hasPrefix("slowlog") || $0.hasPrefix("latency") }), !Inspector.owns(id) {
                    traffic.wasConfigured = true
                }
            case "save", "bgsave", "bgrewriteaof": traffic.wasAskedToSave = true
            default: if name.hasSuffix("subscribe") { isPaired = false }
            }
            traffic.calls[name, default: Traffic.Calls()].open += 1
            if isPaired { waiting.append((name, now)) }
        }
    }

    private func requestEnd() -> Int? {
        if input.isEmpty { return nil }
        return input.view[0] == UInt8(ascii: "*")
            ? Wire.end(of: input.view, from: 0) : input.view.firstIndex(of: 0x0A).map { $0 + 1 }
    }

    func sent(_ bytes: ByteView, at now: Instant) {
        if waiting.isEmpty && !isPaired { return }
        output.append(bytes)
        while let end = Wire.end(of: output.view, from: 0) {
            let reply: ByteView = output.view.slice(0, end)
            if reply[0] != UInt8(ascii: ">"), let request = waiting.popFirst() { pair(request, reply, at: now) }
            output.consume(end)
        }
    }

    private func pair(_ request: Request, _ reply: ByteView, at now: Instant) {
        let isError: Bool = reply[0] == UInt8(ascii: "-")
        if let names = queued {
            if reply.equals(ByteView("+QUEUED\r\n")) {
                queued = names + [request.name]
                return
            }
            // The commands that a transaction refuses stay open.
            guard request.name != "multi", Wire.transactionCommands.contains(request.name) else { return countError(reply) }
            queued = nil
            if isError && !reply.begins("-EXECABORT") {
                // The transaction may or may not have ended.
                (isPaired, waiting) = (false, RingBuffer())
                return countError(reply)
            }
            if request.name == "exec", reply[0] == UInt8(ascii: "*"), var start = reply.firstIndex(of: 0x0A).map({ $0 + 1 }) {
                for name in names {
                    guard let end = Wire.end(of: reply, from: start) else { break }
                    settle((name, request.at), reply.slice(start, end - start), at: now)
                    start = end
                }
            }
        } else if request.name == "multi" && !isError {
            queued = []
        }
        settle(request, reply, at: now)
    }

    private func settle(_ request: Request, _ reply: ByteView, at now: Instant) {
        let isError: Bool = reply[0] == UInt8(ascii: "-")
        if isError {
            countError(reply)
            // Other errors are about the node or the connection, and are not attributed to a command.
            guard reply.begins("-WRONGTYPE") || reply.begins("-ERR") || reply.begins("-NOSCRIPT"),
                !Wire.errorsWithoutCommand.contains(where: reply.begins)
            else { return }
        } else if request.name == "get" {
            if reply[0] == UInt8(ascii: "_") || reply[1] == UInt8(ascii: "-") { traffic.misses += 1 } else { traffic.hits += 1 }
        }
        if !isError && request.at > traffic.monitoredSince { traffic.monitorBalance[request.name, default: 0] -= 1 }
        var calls: Traffic.Calls = traffic.calls[request.name] ?? Traffic.Calls()
        calls.open -= 1
        if isError { calls.failed += 1 } else { calls.succeeded += 1 }
        if !isError && !Wire.transactionCommands.contains(request.name) { calls.timed += 1 }
        calls.nanoseconds += Int((now - request.at).rawValue)
        traffic.calls[request.name] = calls
    }

    private func countError(_ reply: ByteView) {
        // A connection over `maxclients` counts as rejected instead.
        guard reply[0] == UInt8(ascii: "-"), !reply.begins("-ERR max number") else { return }
        traffic.errors[reply.slice(1, (reply.firstIndex(of: 0x20) ?? reply.count - 2) - 1).text, default: 0] += 1
    }

    /// The end of the RESP value that begins at `start`; nil if it is incomplete.
    private static func end(of view: ByteView, from start: Int) -> Int? {
        var (offset, left): (Int, Int) = (start, 1)
        while left > 0 {
            guard offset < view.count, let newline = view.firstIndex(of: 0x0A, from: offset) else { return nil }
            var count: Int = 0
            for place in stride(from: offset + 1, to: min(newline - 1, offset + 11), by: 1) {
                count = count * 10 + Int(view[place] & 0x0F)
            }
            let isNull: Bool = newline > offset && view[offset + 1] == UInt8(ascii: "-")
            switch isNull ? 0 : view[offset] {
            case UInt8(ascii: "$"), UInt8(ascii: "="): count += 2
            case UInt8(ascii: "*"), UInt8(ascii: "~"), UInt8(ascii: ">"): (left, count) = (left + count, 0)
            case UInt8(ascii: "%"): (left, count) = (left + 2 * count, 0)
            default: count = 0
            }
            (offset, left) = (newline + 1 + count, left - 1)
        }
        return offset <= view.count ? offset : nil
    }

    /// An argument of a complete request, in lower case; empty if it has none.
    private static func word(_ index: Int, of input: ByteView) -> String {
        let request: ByteView = input.slice(0, index == 0 ? input.count : end(of: input, from: 0) ?? input.count)
        var start: Int = (request.firstIndex(of: 0x0A) ?? 0) + 1
        if request[0] != UInt8(ascii: "*") {
            let words = request.rawBuffer[..<start].split { " \"'\r\n".utf8.contains($0) }
            return index < words.count ? String(decoding: words[index].map(lowercased), as: UTF8.self) : ""
        }
        for _ in 0..<index { start = end(of: request, from: start) ?? request.count }
        guard let end = end(of: request, from: start), let newline = request.firstIndex(of: 0x0A, from: start) else { return "" }
        let count: Int = min(max(end - newline - 3, 0), 32)
        return String(unsafeUninitializedCapacity: count) { text in
            for place in 0..<count { text[place] = lowercased(request[newline + 1 + place]) }
            return count
        }
    }
}

extension ByteView {
    fileprivate func begins(_ prefix: StaticString) -> Bool { rawBuffer.starts(with: ByteView(prefix).rawBuffer) }
}

/// Counts the frames in one direction of a peer link.
struct FrameCounter {
    /// A node sends its first keepalive right after its hello and its addresses.
    private(set) var hasKeepalive: Bool = false
    private(set) var count: Int = 0
    private var offset: Int = 0
    private var length: Int = 0
    private var type: UInt8 = 0

    mutating func take(_ bytes: ByteView) {
        var place: Int = 0
        while place < bytes.count {
            if offset < 4 { length |= Int(bytes[place]) << (8 * offset) } else if offset == 8 { type = bytes[place] }
            let step: Int = offset <= 8 ? 1 : min(PeerFrame.headerBytes + length - offset, bytes.count - place)
            (place, offset) = (place + step, offset + step)
            if offset < PeerFrame.headerBytes + length { continue }
            if type == PeerFrameType.keepalive.rawValue { hasKeepalive = true }
            (offset, length, count) = (0, 0, count + 1)
        }
    }
}
