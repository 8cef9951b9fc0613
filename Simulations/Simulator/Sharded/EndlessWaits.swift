import Base
import Database

/// The blocking commands of an application that have no timeout. One whose keys have data must get its reply without further help.
struct EndlessWaits {
    private var waits: [(client: Client, link: Link, hasData: () -> Bool)] = []

    mutating func add(_ client: Client, _ link: Link, hasData: @escaping () -> Bool) { waits.append((client, link, hasData)) }

    /// Call before a client's batch. Returns true if it must send no command that could wake a forgotten wait, or take its data.
    /// Half of the runs never hold back, so that their commands overlap.
    mutating func holdsBack(_ client: Client, _ world: World) -> Bool {
        waits.removeAll { $0.client === client || $0.client.link !== $0.link || $0.client.waiting.isEmpty }
        return (world.options.seed % 2 == 0 || world.phases.current != .safety) && waits.contains { $0.hasData() }
    }

    /// After the healing: a client gives up if no data is there for it. The liveness check covers the others. They go first, because
    /// a client that leaves could wake a forgotten wait.
    func release(_ connections: ClientConnections) {
        let open = waits.filter { $0.client.link === $0.link && !$0.client.waiting.isEmpty }
        if open.contains(where: { $0.hasData() }) { return }
        for wait in open { connections.disconnect(wait.client) }
    }
}

extension World {
    /// A key as the leader of its shard has it now.
    func currentEntry(of name: String, in database: Int = 0) -> StoredKey? {
        let key: [UInt8] = Array(name.utf8)
        for shard in shards {
            guard let state = leader(of: shard)?.node?.machine, owner(of: key, in: [state]) == shard else { continue }
            if let entry = key.withView({ state.entry(of: $0, database) }) { return entry }
        }
        return nil
    }
}
