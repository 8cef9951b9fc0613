import ArgumentParsing
import Base
import Client
import Database
import DistributedSnapshot
import Glibc
import Restoring
import Storage

/// Downloads a snapshot into a directory: each node's part, one database for each shard, and the manifest from any node that
/// has it.
struct SnapshotCollector {
    static let fullCopies: Flag = Flag("full-copies", help: "Store every node's database, instead of one for each shard.")

    /// The result of a download.
    struct Collected {
        let manifest: SnapshotManifest
        /// Parts by node, with the bytes that were stored for them.
        var parts: [(node: Int, bytes: Int)] = []
        /// Parts listed in the manifest that could not be fetched. Empty unless `allowsAbsent` was set.
        var absent: [SnapshotInfo.Missing] = []

        var bytes: Int { parts.reduce(0) { $0 + $1.bytes } }
    }

    private let cluster: ClusterFile
    private let clusterID: ClusterID
    private let id: SnapshotID
    private var servers: [Int: SnapshotServer] = [:]
    /// The nodes that have just failed to respond, and are not waited for again.
    private var failures: [Int: Failure] = [:]
    private let isQuiet: Bool
    private let stop: StopSignals?

    /// - Parameters:
    ///   - isQuiet: hides the progress bar.
    ///   - stop: cancels the download on a signal.
    init(_ cluster: ClusterFile, _ id: SnapshotID, isQuiet: Bool, stop: StopSignals? = nil) throws(Failure) {
        self.stop = stop
        guard let clusterID = ClusterID(text: cluster.clusterID) else { throw Failure("the cluster has no valid cluster ID") }
        self.cluster = cluster
        self.clusterID = clusterID
        self.id = id
        self.isQuiet = isQuiet
        for node in cluster.nodes { servers[node.id] = SnapshotServer(node, of: cluster, stop: stop) }
    }

    /// Downloads the snapshot.
    ///
    /// - Parameters:
    ///   - allowsAbsent: skip parts that can't be fetched instead of failing.
    ///   - fullCopies: derive no node's database from another's.
    mutating func collect(into target: SnapshotTarget, allowsAbsent: Bool, fullCopies: Bool) throws(Failure) -> Collected {
        let (content, manifest) = try manifest()
        if manifest.shardCount > 1 && cluster.shardCount == nil {
            throw Failure("the cluster is sharded, but this user may not list the nodes of all shards; grant it +kv.shards")
        }
        try findNodes(of: manifest)
        for node in cluster.nodes { servers[node.id]?.disconnect() }
        // The shards are fetched one after the other, and a silent machine has a node of each.
        if manifest.shardCount > 1 {
            let nodes: [Int] = manifest.parts.map { Int($0.nodeIncarnation.node.rawValue) }.filter { failures[$0] == nil }
            let answers = ask(nodes) { [id] (server) throws(Failure) in try server.status(id) }
            for case (let node, .failure(let failure)) in answers where failure.isSilence { failures[node] = failure }
        }
        var collected = Collected(manifest: manifest)
        var absent: [SnapshotInfo.Missing] = []
        for shard in manifest.shards {
            collected.parts += try fetch(shard, of: manifest, into: target, fullCopies: fullCopies) {
                (node, error) throws(Failure) in
                if error == .stopped { throw error }
                if !allowsAbsent { throw Failure("can't fetch the part of node \(node): \(error.message)") }
                absent.append(.init(node: node, reason: error.message))
            }
        }
        collected.parts.sort { $0.node < $1.node }
        collected.absent = absent.sorted { $0.node < $1.node }
        if collected.parts.isEmpty { throw Failure("no part of snapshot \(id) could be fetched") }
        let file = try target.file("manifest")
        try file.write(content.view)
        try file.finish()
        try target.finish()
        return collected
    }

    /// Deletes a safely stored snapshot from the nodes. Returns a warning for each node that may still have its files.
    func removeFromNodes(_ collected: Collected) -> [String] {
        var notes: [String] = []
        let nodes: [Int] = Set(collected.parts.map(\.node) + [Int(id.initiator.rawValue)]).sorted()
        for (node, reply) in ask(nodes, { [id] (server) throws(Failure) in try server.ask("REMOVE", "\(id)") }) {
            do throws(Failure) { _ = try reply.get() } catch {
                if error == .stopped { break }
                notes.append("node \(node) may keep its files of snapshot \(id) until it needs the space: \(error.message)")
            }
        }
        return notes
    }

    /// Asks those of `nodes` that are known, all at once and on new connections.
    private func ask<Value>(_ nodes: [Int], _ request: @escaping @Sendable (inout SnapshotServer) throws(Failure) -> Value) -> [(
        node: Int, result: Result<Value, Failure>
    )] {
        Fanout.attempt(nodes.compactMap { servers[$0]?.node }) { [cluster, stop] (node) throws(Failure) -> Value in
            var server: SnapshotServer = SnapshotServer(node, of: cluster, stop: stop)
            return try request(&server)
        }.map { ($0.item.id, $0.result) }
    }

    /// A node that hung while the cluster was discovered is missing from it, but may have stored a part since.
    private mutating func findNodes(of manifest: SnapshotManifest) throws(Failure) {
        let deadline: Instant = monotonicNow() + .milliseconds(3000)
        var missing: [Int] = manifest.parts.map { Int($0.nodeIncarnation.node.rawValue) }
        var known: ClusterFile = cluster
        // The initiator had a link to each node with a part.
        known.nodes.sort { $0.id == Int(id.initiator.rawValue) && $1.id != $0.id }
        while true {
            missing.removeAll { servers[$0].map { $0.node.client != NodeStatus.unknownAddress } ?? false }
            if missing.isEmpty || monotonicNow() >= deadline { return }
            try stop?.check()
            poll(nil, 0, 100)
            for node in known.rediscovered().nodes where missing.contains(node.id) {
                servers[node.id] = SnapshotServer(node, of: cluster, stop: stop)
                failures[node.id] = nil
            }
        }
    }

    /// Entries can only be applied forwards, so the database of the least advanced node is stored.
    ///
    /// - Parameter failed: called for a node whose part can't be fetched.
    private func fetch(
        _ shard: ShardID, of manifest: SnapshotManifest, into target: SnapshotTarget, fullCopies: Bool,
        failed: (Int, Failure) throws(Failure) -> Void
    ) throws(Failure) -> [(node: Int, bytes: Int)] {
        var downloads: [PartDownload] = []
        for part in manifest.parts where manifest.shard(of: part.nodeIncarnation.node) == shard {
            let node: Int = Int(part.nodeIncarnation.node.rawValue)
            do throws(Failure) {
                guard let server = servers[node] else {
                    throw Failure("the node is not in this cluster, or no other node is connected to it")
                }
                if let failure = failures[node] { throw failure }
                downloads.append(try PartDownload(part, of: id, clusterID, from: server))
            } catch { try failed(node, error) }
        }
        downloads.sort { ($0.header.index, $0.node) < ($1.header.index, $1.node) }
        var bar: ProgressBar = ProgressBar(manifest.shardCount > 1 ? "fetching shard \(shard)" : "fetching", isWanted: !isQuiet)
        defer { bar.clear() }
        let total: Int = downloads.reduce(0) { $0 + $1.byteCount }
        var done: Int = 0
        var stored: [(node: Int, bytes: Int)] = []
        /// Returns whether it succeeded.
        func store(_ download: PartDownload, _ derivation: Derivation?) throws(Failure) -> Bool {
            do throws(Failure) {
                let bytes: Int = try download.store(derivation, in: target) { (count) throws(Failure) in
                    try stop?.check()
                    done += count
                    bar.show(bytes: done, of: total)
                }
                stored.append((download.node, bytes))
                return true
            } catch {
                try failed(download.node, error)
                return false
            }
        }
        while !downloads.isEmpty {
            let base: PartDownload = downloads.removeFirst()
            // The entries come first, because the nodes may compact their logs during a long download.
            var derivations: [Derivation] = []
            for download in downloads where !fullCopies {
                guard let derivation = download.derivation(from: base) else { break }
                derivations.append(derivation)
            }
            guard try store(base, nil) else { continue }
            for derivation in derivations { _ = try store(downloads.removeFirst(), derivation) }
        }
        return stored
    }

    // MARK: the manifest

    /// Fetches the manifest from the first node that has it, starting with the initiator.
    private mutating func manifest() throws(Failure) -> (content: ByteBuffer, manifest: SnapshotManifest) {
        let initiator = Int(id.initiator.rawValue)
        let order: [ClusterFile.Node] = cluster.nodes.sorted {
            ($0.id == initiator ? 0 : 1, $0.id) < ($1.id == initiator ? 0 : 1, $1.id)
        }
        let statuses = Fanout.inTurn(order) { [cluster, stop, id] (node) throws(Failure) -> (SnapshotServer, SnapshotInfo?) in
            var server: SnapshotServer = SnapshotServer(node, of: cluster, stop: stop)
            let status: SnapshotInfo? = try server.status(id)
            return (server, status)
        }
        var reasons: [String] = []
        var isKnown = false
        var unresponsive = 0
        for (candidate, result) in statuses {
            let node: Int = candidate.id
            var server: SnapshotServer
            let status: SnapshotInfo?
            do throws(Failure) { (server, status) = try result.get() } catch {
                if error == .stopped { throw error }
                if error.isSilence { failures[node] = error }
                unresponsive += 1
                reasons.append("node \(node): \(error.message)")
                continue
            }
            guard let info = status else {
                reasons.append("node \(node): snapshot not found")
                continue
            }
            isKnown = true
            do throws(Failure) {
                if info.state == "open" { throw Failure("the snapshot is still in progress") }
                if info.state == "aborted" { throw Failure("the snapshot was aborted") }
                if info.manifestBytes == 0 {
                    throw Failure("has \(info.part == "stored" ? "only its own part" : "none of its files")")
                }
                let content = ByteBuffer(capacity: info.manifestBytes)
                try server.fetch(id, "MANIFEST") { content.append($0) }
                servers[node] = server
                let manifest = try SnapshotDirectory.manifest(
                    in: content.view, file: "the manifest of node \(node)", clusterID: clusterID
                ).manifest
                guard manifest.id == id else { throw Failure("its manifest belongs to snapshot \(manifest.id)") }
                return (content, manifest)
            } catch {
                if error == .stopped { throw error }
                reasons.append("node \(node): \(error.message)")
            }
        }
        let list = reasons.map { "\n  \($0)" }.joined()
        if isKnown { throw Failure("no node has the manifest of snapshot \(id), which node \(initiator) started" + list) }
        if unresponsive == order.count { throw Failure("no node of the cluster responds" + list) }
        throw Failure(
            "no \(unresponsive > 0 ? "reachable " : "")node has snapshot \(id); see 'kvctl snapshot list'"
                + list)
    }
}
