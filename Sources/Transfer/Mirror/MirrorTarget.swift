import Base
import Client
import RESP

/// Checks that a Redis server may be written to, and that no other export writes to it.
enum MirrorTarget {
    private static let namePrefix: String = "kvctl-export-"
    /// A running export sends a command every second, so a connection that is idle for longer is left over from a lost machine.
    private static let idleSecondsMax: Int = 120

    static func check(_ link: MirrorLink, mustBeEmpty: Bool, _ progress: MirrorProgress) throws(MirrorError) {
        let reply: Reply = try link.attempt("INFO", "default")
        if reply.isError { throw link.refusal(of: "INFO" + Access.redisAdvice(for: reply.text), reply) }
        let info: ServerInfo = ServerInfo(reply.text ?? "")
        if info["coracle_version"] != nil { throw .fatal("\(link.name) is a Coracle node; --follow takes the address of Redis") }
        if info.number("cluster_enabled") == 1 { throw .fatal("\(link.name) is in cluster mode, which is not supported") }
        if info["role"] != "master" { throw .fatal("\(link.name) is not a master; give the address of the master") }
        if let version = info["redis_version"], Int(version.prefix { $0 != "." }) ?? 0 < 7 {
            throw .fatal("\(link.name) has version \(printable(version)), but the export needs 7.0 or newer")
        }
        if info.number("loading") == 1 { throw .interrupted("\(link.name) is loading its data") }
        if info.number("maxmemory") > 0 && info["maxmemory_policy"] != "noeviction" {
            progress.warnOnce("\(link.name) may evict keys, which only a resync copies again")
        }
        if !mustBeEmpty { return }
        let libraries: Int = try link.ask("FUNCTION", "LIST").elements?.count ?? 0
        if info.keyCount == 0 && libraries == 0 { return }
        throw .fatal(
            "\(link.name) is not empty: it has \(counted(info.keyCount, "key")) and "
                + "\(counted(libraries, "function library", "function libraries")). "
                + "--replace makes it equal to Coracle, and deletes everything that Coracle doesn't have")
    }

    /// For an export of an empty cluster, which is more likely a wrong --server than a wish to empty Redis.
    static func requireNoKeys(_ link: MirrorLink) throws(MirrorError) {
        let keys: Int = try link.info("keyspace").keyCount
        if keys == 0 { return }
        throw .fatal(
            "the Coracle cluster has no keys, so the export would delete \(counted(keys, "key")) from \(link.name). "
                + "Check --server. If you do want that, run FLUSHALL on Redis first")
    }

    /// Tries a write without effect, so that a refusal shows even if no key differs yet.
    static func checkWrites(_ link: MirrorLink, identity: String) throws(MirrorError) {
        let reply: Reply = try link.attempt("UNLINK", namePrefix + identity)
        if reply.text?.hasPrefix("NOREPLICAS") == true {
            throw .interrupted(
                "\(link.name) refuses writes (NOREPLICAS). After a cut-over, allow them with CONFIG SET min-replicas-to-write 0")
        }
        if reply.isError { throw link.refusal(of: "UNLINK", reply) }
    }

    /// Makes `link` the only export connection. With two, an older value could overwrite a newer one and stay.
    ///
    /// - Parameter identity: distinguishes this process's connections from those of other exports.
    static func claim(_ link: MirrorLink, identity: String, _ progress: MirrorProgress, stop: StopSignals) throws(MirrorError) {
        let name: String = namePrefix + identity
        let named: Reply = try link.attempt("CLIENT", "SETNAME", name)
        guard !named.isError, case .integer(let own) = try link.attempt("CLIENT", "ID") else { return warn(link, progress) }
        // Redis needs a moment to notice that the previous process has exited.
        let deadline: Instant = monotonicNow() + .milliseconds(2000)
        while true {
            let list: Reply = try link.attempt("CLIENT", "LIST")
            if list.isError { return warn(link, progress) }
            var rival: String?
            for line in (list.text ?? "").split(whereSeparator: \.isNewline) {
                let fields: [Substring] = line.split(separator: " ")
                func field(_ name: String) -> String {
                    fields.first { $0.hasPrefix(name + "=") }.map { String($0.dropFirst(name.count + 1)) } ?? ""
                }
                if !field("name").hasPrefix(namePrefix) || field("id") == "\(own)" { continue }
                if field("name") == name || Int(field("idle")) ?? 0 > idleSecondsMax {
                    try link.ask("CLIENT", "KILL", "ID", field("id"))
                } else {
                    rival = field("addr")
                }
            }
            guard let rival else { return }
            if monotonicNow() >= deadline {
                throw .fatal("another kvctl export, at \(printable(rival)), is writing to \(link.name); stop or finish that one")
            }
            if stop.wait(until: monotonicNow() + .milliseconds(50)) { throw .fatal(.stopped) }
        }
    }

    private static func warn(_ link: MirrorLink, _ progress: MirrorProgress) {
        progress.warnOnce("\(link.name) refuses CLIENT commands, so make sure yourself that no other export writes to it")
    }
}
