import Base
import Client
import RESP

/// Keeps two mirrors from writing to one server, by the names of their connections. With two, an older value could overwrite a
/// newer one and stay.
struct MirrorClaim {
    /// A running mirror sends a command every second, so a connection that is idle for longer is left over from a lost machine.
    private static let idleSecondsMax: Int = 120

    let direction: MirrorCommand.Direction
    let progress: MirrorProgress
    let stop: StopSignals
    /// The id of the source, if both sides are Coracle clusters.
    var sourceCluster: String?
    /// Distinguishes this process's connections from those of other mirrors.
    private let identity: String = String(UInt64.random(in: 0...UInt64.max), radix: 16)

    init(_ direction: MirrorCommand.Direction, _ progress: MirrorProgress, stop: StopSignals) {
        (self.direction, self.progress, self.stop) = (direction, progress, stop)
    }

    /// The name of this process's connections. No key has it either.
    var name: String { MirrorClaim.prefix(direction) + identity }

    private static func prefix(_ direction: MirrorCommand.Direction) -> String { "kvctl-\(direction.rawValue)-" }

    /// Makes `link` the only connection of a mirror to its server.
    func take(_ link: MirrorLink) throws(MirrorError) {
        let named: Reply = try link.attempt("CLIENT", "SETNAME", name)
        guard !named.isError, case .integer(let own) = try link.attempt("CLIENT", "ID") else { return warn(link) }
        // The server needs a moment to notice that the previous process has exited.
        let deadline: Instant = monotonicNow() + .milliseconds(2000)
        while true {
            guard let clients = try clients(of: link) else { return warn(link) }
            var rival: Client?
            for client in clients where client.id != "\(own)" {
                if client.name == name || client.isIdle {
                    try link.attempt("CLIENT", "KILL", "ID", client.id)
                } else {
                    rival = client
                }
            }
            guard let rival else { return }
            if monotonicNow() >= deadline { throw conflict(with: rival, on: link) }
            if stop.wait(until: monotonicNow() + .milliseconds(50)) { throw .fatal(.stopped) }
        }
    }

    /// Marks the Redis that an import reads, so that no export copies the keys back meanwhile.
    func share(_ link: MirrorLink) throws(MirrorError) {
        try link.attempt("CLIENT", "SETNAME", name)
        if let export = try clients(of: link)?.first(where: { $0.direction == .export && !$0.isIdle }) {
            throw conflict(with: export, on: link)
        }
    }

    /// Marks a cluster as the source of another. That stops only a mirror in the opposite direction, so copies can form a chain.
    func share(_ link: MirrorLink, withCluster target: String) throws(MirrorError) {
        try link.attempt("CLIENT", "SETNAME", MirrorClaim.readerName(target))
    }

    private static func readerName(_ targetCluster: String) -> String { "kvctl-copy-to-" + targetCluster }

    private func conflict(with rival: Client, on link: MirrorLink) -> MirrorError {
        let verb: String = (rival.direction == .export) == (link.kind == "Redis") ? "writing to" : "reading"
        let article: String = rival.direction == direction ? "another" : "a"
        // Either command can copy between two clusters.
        let other: String = sourceCluster == nil ? "\(article) kvctl \(rival.direction.rawValue)" : "another kvctl"
        return .fatal(
            "\(other), at \(printable(rival.address)), is \(verb) \(link.name); stop that one, or finish it with SIGUSR1")
    }

    private struct Client {
        let direction: MirrorCommand.Direction
        let id: String
        let name: String
        let address: String
        let isIdle: Bool
    }

    /// The connections of mirrors; nil if the server doesn't list them.
    private func clients(of link: MirrorLink) throws(MirrorError) -> [Client]? {
        let list: Reply = try link.attempt("CLIENT", "LIST")
        if list.isError { return nil }
        return (list.text ?? "").split(whereSeparator: \.isNewline).compactMap { (line: Substring) -> Client? in
            let fields: [Substring] = line.split(separator: " ")
            func field(_ name: String) -> String {
                fields.first { $0.hasPrefix(name + "=") }.map { String($0.dropFirst(name.count + 1)) } ?? ""
            }
            let name: String = field("name")
            let named: MirrorCommand.Direction? = MirrorCommand.Direction.allCases.first {
                name.hasPrefix(MirrorClaim.prefix($0))
            }
            guard let direction = name == sourceCluster.map(MirrorClaim.readerName) ? .export : named else { return nil }
            let idle: Int = Int(field("idle")) ?? 0
            return Client(
                direction: direction, id: field("id"), name: name, address: field("addr"),
                isIdle: idle > MirrorClaim.idleSecondsMax)
        }
    }

    private func warn(_ link: MirrorLink) {
        progress.warnOnce("\(link.name) refuses CLIENT commands, so make sure yourself that no other kvctl writes to it")
    }
}
