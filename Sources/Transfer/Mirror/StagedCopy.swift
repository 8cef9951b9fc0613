import Base
import Client
import Database
import RESP

/// Replaces one key of a mirror's target by way of a `StagedValue`.
///
/// If the connection fails, the next resync deletes the temporary key like any other that the source lacks.
struct StagedCopy {
    /// It waits for the replies after this many bytes of commands.
    private static let stepBytes: Int = 256 << 10

    private let name: [UInt8]
    private let description: String
    private let link: MirrorLink
    private let rules: PlacementRules

    init(_ name: [UInt8], description: String, to target: MirrorSide) throws(MirrorError) {
        (self.name, self.description) = (name, description)
        link = target.link(for: name)
        let reply: Reply = target.kind == .coracle(isSharded: true) ? try link.ask("KV.SHARD", "RULES") : .null
        rules = PlacementRules(reply: reply) ?? PlacementRules()
    }

    /// - Parameters:
    ///   - horizon: a key or field that expires by then may be gone from the target.
    ///   - keepAlive: is called between the steps.
    func write(_ key: DumpedKey, horizon: () -> Int64, keepAlive: () throws(MirrorError) -> Void) throws(MirrorError) {
        let payload: ByteBuffer = ByteBuffer(capacity: key.payload.count)
        payload.append(key.payload)
        // A decoded string points into it.
        defer { withExtendedLifetime(payload) {} }
        guard let value = name.withView({ StagedValue($0, payload: payload.view, rules: rules) }) else {
            throw .fatal("the value of \(description) is damaged or has an unsupported type; leave it out with --exclude")
        }
        var refusal: Reply? = try build(value, keepAlive)
        if refusal == nil { refusal = try ask(value.expiry(key.expiryTime)) }
        if refusal == nil { refusal = try ask(value.command("RENAME", name)) }
        guard let refusal else { return }
        _ = try ask(value.command("UNLINK"))
        if refusal.isError && !refusal.isRedisError(.noSuchKey) { throw link.refusal(of: "a part of \(description)", refusal) }
        guard key.expiryTime ?? .max <= horizon() || value.hasOnlyExpiredFields(at: horizon()) else {
            throw .interrupted("\(link.name) lost the copy of \(description): \(StagedValue.lostError)")
        }
        link.write("UNLINK", key: name)
        try link.result(of: "UNLINK of \(description)")
    }

    /// Returns the first reply that shows a problem.
    private func build(_ value: StagedValue, _ keepAlive: () throws(MirrorError) -> Void) throws(MirrorError) -> Reply? {
        var unanswered: Int = 0
        var hasLease: Bool = false
        var refusal: Reply?
        func step() throws(MirrorError) {
            link.writer.command(value.lease(renews: exchange(&hasLease, with: true)))
            for _ in 0..<exchange(&unanswered, with: 0) {
                let reply: Reply = try link.reply()
                if reply.isError { refusal = refusal ?? reply }
            }
            let lease: Reply = try link.reply()
            if lease != .integer(1) { refusal = refusal ?? lease }
            try keepAlive()
        }
        try value.build { (command: ByteView) throws(MirrorError) -> Bool in
            link.writer.buffer.append(command)
            unanswered += 1
            if !hasLease || link.writer.buffer.count >= StagedCopy.stepBytes { try step() }
            return refusal == nil
        }
        if unanswered > 0 { try step() }
        return refusal
    }

    /// The reply if it is an error or 0, which means that the temporary key is not intact.
    private func ask(_ command: [[UInt8]]) throws(MirrorError) -> Reply? {
        link.writer.command(command)
        let reply: Reply = try link.reply()
        return reply.isError || reply == .integer(0) ? reply : nil
    }
}
