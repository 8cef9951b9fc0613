import ArgumentParsing
import Base
import Client
import Commands
import Database
import RESP
import Transfer

/// Looks for data and scripts that don't suit a cluster with several shards.
struct ShardCheck {
    /// A slot is reported if it has this much, and a tenth of all data.
    private static let slotBytesMax: Int = 32 << 20

    private(set) var findings: [(kind: String, text: String)] = []
    private var scriptCalls: Int = 0
    private let seconds: Int

    init(_ service: ShardService, _ values: Values) throws(Failure) {
        let isShown: Bool = !values[Tool.json]
        seconds = values[ShardOptions.observe]
        let sizes: SlotSizes = try SlotSizes(of: try service.progress(), service, isShown: isShown)
        for key in sizes.largeKeys where key.bytes > sizes.movableBytesMax ?? .max {
            let text: String = "the key \(key.name) in database \(key.database) has \(byteSize(Int64(key.bytes)))"
            findings.append(("key", text + " and can't move: \(sizes.pinReason)"))
        }
        let total: Int = sizes.bytes(in: .all)
        for (slot, bytes) in sizes.bytes.enumerated()
        where bytes >= max(ShardCheck.slotBytesMax, total / 10) && sizes.keys[slot] > 1 {
            let example: Reply? = try service.send(.first, ["CLUSTER", "GETKEYSINSLOT", "\(slot)", "1"])?.elements?.first
            let keys: String = counted(sizes.keys[slot], "key") + (example?.text.map { ", such as '\(printable($0))'" } ?? "")
            let text: String = "slot \(slot) has \(byteSize(Int64(bytes))), \(100 * bytes / total) % of the data (\(keys))"
            findings.append(("slot", text + ". A slot can't be divided; if its keys share a hash tag, use finer tags"))
        }
        if seconds == 0 { return }
        if isShown { Console.output("watching the clients' scripts for \(seconds) s…\n") }
        try observeScripts(on: service.cluster.nodes)
    }

    private mutating func observeScripts(on nodes: [ClusterFile.Node]) throws(Failure) {
        var monitors: [Connection] = []
        for node in nodes {
            do throws(Failure) {
                let connection: Connection = try Connection(to: node.client)
                let reply: Reply = try connection.ask(["MONITOR"], deadline: monotonicNow() + .milliseconds(2000))
                if reply.isError { throw Failure(printable(reply.text ?? "error")) }
                monitors.append(connection)
            } catch { findings.append(("node", "the scripts on node \(node.id) were not checked: \(error.message)")) }
        }
        var observer: ScriptObserver = ScriptObserver(commands: .standard)
        observer.watch(monitors, for: .milliseconds(UInt64(seconds) * 1000))
        findings += observer.findings.map { ("script", $0) }
        scriptCalls = observer.scriptCount
    }

    var text: String {
        let scripts: String =
            seconds == 0 ? "scripts were not checked" : "clients ran \(counted(scriptCalls, "script")) while kvctl was watching"
        return findings.map { "  \($0.text)\n" }.joined() + "\(counted(findings.count, "finding")); \(scripts)\n"
    }

    var fields: [(String, String)] {
        let list: [String] = findings.map { JSON.object([("kind", JSON.string($0.kind)), ("text", JSON.string($0.text))]) }
        return [("findings", JSON.list(list)), ("scripts", "\(scriptCalls)")]
    }

    /// Runs the check before the second shard is added.
    static func require(_ service: ShardService, _ values: Values) throws(Failure) {
        let check: ShardCheck = try ShardCheck(service, values)
        if !values[Tool.json] { Console.output(check.text) } else if !check.findings.isEmpty { Console.error(check.text) }
        if check.findings.isEmpty || values[ShardOptions.force] { return }
        throw Failure("no shard was added; fix the findings, or accept them with --force")
    }
}
