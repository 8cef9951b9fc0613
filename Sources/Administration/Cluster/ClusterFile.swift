import ArgumentParsing
import Base
import Client
import Database
import Glibc
import Posix
import Storage

/// The description of a local cluster, stored as `cluster.json` in its data directory.
package struct ClusterFile: Equatable, Sendable {
    /// Version of this file's format. Format 2 has shards, which an earlier kvctl would start as one Raft group. Format 3
    /// also has shards that are added to or removed from the running cluster.
    package var format: Int { shardCount == nil ? 1 : firstAddedShard == nil && !isLastShardPending ? 2 : 3 }
    /// Nil for a cluster with one shard, whose nodes may have any IDs.
    package var shardCount: Int?
    /// The nodes of this shard and of all later ones start with `--new-shard`.
    package var firstAddedShard: Int?
    /// Whether `cluster add-shard` or `remove-shard` is unfinished, so that the last shard may not belong to the cluster.
    package var isLastShardPending: Bool = false
    /// 32 random hexadecimal digits. Nodes with different cluster IDs reject each other.
    package var clusterID: String
    /// Set once the nodes have stored data. If all node directories later vanish, `cluster up` reports data loss instead of
    /// starting empty.
    package var hasData = false
    /// Sorted by ID.
    package var nodes: [Node]
    /// The HTTP port of node 1; the other nodes use the following ports. Nil disables HTTP.
    package var httpPort: Int?
    /// Like `httpPort`, for `kvd --cluster-listen` and `--sentinel-listen`.
    package var clusterPort: Int?
    package var sentinelPort: Int?
    /// The value for `kvd --log-level`.
    package var logLevel: String
    /// The value for `kvd --hold-version`. It is not among `options`, because the previous `kvd` would refuse it.
    package var holdVersion: Int?
    /// Extra options for every `kvd`.
    package var options: [String]
    /// The addresses of `--server`, if the cluster was discovered through them. They are not stored.
    var givenAddresses: [Address] = []
    /// The nodes that were disconnected or did not respond at the last look. They are not stored either.
    var suspects: Set<Int> = []

    /// One node.
    package struct Node: Equatable, Sendable {
        /// The node's ID, starting at 1.
        package var id: Int
        /// The address for clients.
        package var client: Address
        /// The address for other nodes.
        package var peer: Address
        /// The node's data directory, relative to the cluster directory.
        package var directory: String
        /// The distance of the node's HTTP, cluster and Sentinel ports from the first ones. It is stored only in a sharded
        /// cluster, whose IDs are not consecutive.
        package var storedPortOffset: Int?

        var portOffset: Int { storedPortOffset ?? id - 1 }
    }

    /// The settings given on the command line; nil means not given.
    package struct Request: Equatable, Sendable {
        /// In each shard.
        package var nodes: Int?
        package var shards: Int?
        package var clientPort: Int?
        package var peerPort: Int?
        package var httpPort: Int?
        package var clusterPort: Int?
        package var sentinelPort: Int?
        package var logLevel: String?
        package var options: [String]?
    }

    /// The default settings of a new cluster.
    package static let defaults = (nodes: 3, clientPort: 7001, peerPort: 7101, logLevel: "info")

    /// Describes a new cluster.
    ///
    /// - Throws: a usage failure if the port ranges overlap or exceed 65535.
    package init(_ request: Request, clusterID: ClusterID) throws(Failure) {
        let perShard: Int = request.nodes ?? ClusterFile.defaults.nodes
        let count: Int = perShard * (request.shards ?? 1)
        let clientPort = request.clientPort ?? ClusterFile.defaults.clientPort
        let peerPort = request.peerPort ?? ClusterFile.defaults.clientPort + ClusterFile.portRangeWidth(nodes: count)
        check(count > 0, "a cluster has at least one node")
        try ClusterFile.requirePorts(count, clientPort, peerPort)
        httpPort = request.httpPort
        shardCount = request.shards.flatMap { $0 > 1 ? $0 : nil }
        clusterPort = request.clusterPort
        if shardCount != nil && clusterPort == nil {
            clusterPort = ClusterFile.portRange(
                after: max(clientPort, peerPort), nodes: count, avoiding: [request.httpPort, request.sentinelPort])
        }
        sentinelPort = request.sentinelPort
        self.clusterID = clusterID.description
        logLevel = request.logLevel ?? ClusterFile.defaults.logLevel
        options = request.options ?? []
        nodes = (0..<count).map { place in
            let id: Int = Int(ShardID(place / perShard).node(place % perShard + 1).rawValue)
            return Node(
                id: id, client: Address(port: UInt16(clientPort + place)), peer: Address(port: UInt16(peerPort + place)),
                directory: "node-\(id)", storedPortOffset: count == perShard ? nil : place)
        }
    }

    /// The node IDs as text, such as "nodes 1, 2 and 5".
    var nodeNames: String { MemberList(nodes.map { NodeID(UInt32($0.id)) }).description }

    /// The node's HTTP address, if HTTP is enabled.
    package func http(of node: Node) -> Address? { httpPort.map { Address(port: UInt16(clamping: $0 + node.portOffset)) } }

    private static func requirePorts(_ count: Int, _ clientPort: Int, _ peerPort: Int) throws(Failure) {
        guard clientPort + count <= 65536, peerPort + count <= 65536 else {
            throw .usage("\(count) consecutive ports starting at \(max(clientPort, peerPort)) would exceed 65535")
        }
        if abs(clientPort - peerPort) < count {
            throw .usage(
                "the client ports (\(clientPort) to \(clientPort + count - 1)) and peer ports (\(peerPort) to "
                    + "\(peerPort + count - 1)) overlap: change --client-port or --peer-port")
        }
    }

    /// Moves the nodes to the requested consecutive ports. This is safe because a node's identity does not depend on its
    /// addresses.
    ///
    /// - Throws: a usage failure if the port ranges overlap or exceed 65535.
    package mutating func move(to request: Request) throws(Failure) {
        guard let first = nodes.first else { return }
        httpPort = request.httpPort ?? httpPort
        clusterPort = request.clusterPort ?? clusterPort
        sentinelPort = request.sentinelPort ?? sentinelPort
        let clientPort = request.clientPort ?? Int(first.client.port)
        let peerPort = request.peerPort ?? Int(first.peer.port)
        if clientPort == first.client.port && peerPort == first.peer.port { return }
        try ClusterFile.requirePorts(nodes.count, clientPort, peerPort)
        for place in nodes.indices {
            nodes[place].client.port = UInt16(clientPort + place)
            nodes[place].peer.port = UInt16(peerPort + place)
        }
    }

    /// The file's content.
    package var json: JSONValue {
        let list: [Fields] = nodes.map { node in
            var fields: Fields = ["client": node.client, "directory": node.directory, "id": node.id, "peer": node.peer]
            if let offset = node.storedPortOffset { fields += ["portOffset": offset] }
            return fields
        }
        var fields: Fields = [
            "clusterID": clusterID, "format": format, "hasData": hasData, "logLevel": logLevel, "nodes": list, "options": options,
        ]
        if let httpPort { fields += ["httpPort": httpPort] }
        if let clusterPort { fields += ["clusterPort": clusterPort] }
        if let sentinelPort { fields += ["sentinelPort": sentinelPort] }
        if let holdVersion { fields += ["holdVersion": holdVersion] }
        if let shardCount { fields += ["shards": shardCount] }
        if let firstAddedShard { fields += ["firstAddedShard": firstAddedShard] }
        if isLastShardPending { fields += ["lastShardPending": true] }
        return fields.json
    }

    /// Parses the file's content, ignoring unknown keys.
    ///
    /// - Throws: a failure that names the missing or invalid key.
    package init(_ json: JSONValue) throws(Failure) {
        func need<Value>(_ value: Value?, _ name: String) throws(Failure) -> Value {
            guard let value else { throw Failure("'\(name)' is missing or has the wrong type") }
            return value
        }
        let format: Int = try need(json["format"]?.integer, "format")
        guard (1...3).contains(format) else { throw Failure("format \(format) is not supported by this kvctl") }
        if format > 1 {
            let count: Int = try need(
                json["shards"]?.integer.flatMap { (2...ShardID.countMax).contains($0) ? $0 : nil }, "shards")
            shardCount = count
            firstAddedShard = json["firstAddedShard"]?.integer
            isLastShardPending = json["lastShardPending"] == .bool(true)
            if let first = firstAddedShard, !(1..<count).contains(first) {
                throw Failure("'firstAddedShard' must be from 1 to \(count - 1)")
            }
        }
        clusterID = try need(json["clusterID"]?.string, "clusterID")
        logLevel = try need(json["logLevel"]?.string, "logLevel")
        // Files from earlier releases lack this key.
        hasData = json["hasData"] == .bool(true)
        httpPort = json["httpPort"]?.integer
        clusterPort = json["clusterPort"]?.integer
        sentinelPort = json["sentinelPort"]?.integer
        if let hold = json["holdVersion"] { holdVersion = try need(hold.integer, "holdVersion") }
        options = []
        for option in try need(json["options"]?.array, "options") { options.append(try need(option.string, "options")) }
        nodes = []
        for node in try need(json["nodes"]?.array, "nodes") {
            let offset: Int? = node["portOffset"]?.integer.flatMap { (0...65535).contains($0) ? $0 : nil }
            nodes.append(
                Node(
                    id: try need(node["id"]?.integer, "id"),
                    client: try need((node["client"]?.string).flatMap { Address(argument: $0) }, "client"),
                    peer: try need((node["peer"]?.string).flatMap { Address(argument: $0) }, "peer"),
                    directory: try need(node["directory"]?.string, "directory"),
                    storedPortOffset: format == 1 ? nil : try need(offset, "portOffset")))
        }
        guard !nodes.isEmpty, ClusterID(text: clusterID) != nil else {
            throw Failure("it lists no nodes or has an invalid cluster ID")
        }
        if let shardCount, let stray = nodes.first(where: { !isNode($0.id, ofShards: shardCount) }) {
            throw Failure("node \(stray.id) is in none of its \(shardCount) shards")
        }
    }
}

/// The directory of a local cluster.
struct ClusterDirectory {
    /// The path as the operator wrote it.
    let path: String

    init(_ path: String) { self.path = path }

    private var filePath: String { path + "/cluster.json" }

    /// The shell-quoted `kvctl` invocation for this cluster, used in suggested commands.
    var tool: String { path == Tool.dataDefault ? "kvctl" : "kvctl --data \(shellWord(path))" }

    /// Reads `cluster.json`.
    ///
    /// - Throws: if the file is missing or unreadable.
    func file() throws(Failure) -> ClusterFile {
        guard let file = try fileIfPresent() else {
            throw Failure(
                "there is no cluster in '\(path)' (no cluster.json); start one with 'kvctl cluster up', or pass "
                    + "--data DIR or --server HOST:PORT")
        }
        return file
    }

    /// Reads `cluster.json`, or returns nil if it does not exist.
    func fileIfPresent() throws(Failure) -> ClusterFile? {
        guard let bytes = try readFile(filePath) else { return nil }
        do throws(Failure) { return try ClusterFile(JSONValue(bytes)) } catch {
            throw Failure("'\(filePath)' is invalid: \(error.message)")
        }
    }

    /// Writes `cluster.json` atomically, creating the directory if needed.
    func write(_ file: ClusterFile) throws(Failure) {
        try makeDirectory(path)
        try writeFile(filePath, Array((file.json.prettyText() + "\n").utf8))
        // The file must be durable before any node stores data, because kvctl can't start the nodes without it.
        try syncDirectory(path)
    }

    /// Deletes `cluster.json` if no node ever created its data directory.
    func removeIfEmpty(_ file: ClusterFile) {
        if file.nodes.contains(where: { !isAbsent(directory(of: $0)) }) { return }
        unlink(filePath)
    }

    /// The node's data directory. Only the node writes there; kvctl keeps its log and pid files next to it.
    func directory(of node: ClusterFile.Node) -> String { path + "/" + node.directory }
    /// Whether the node has data, which is the case once it has written its identity file.
    func hasData(_ node: ClusterFile.Node) -> Bool { !isAbsent(directory(of: node) + "/" + NodeIdentity.fileName.text) }
    /// The file that receives the node's output.
    func logPath(of node: ClusterFile.Node) -> String { directory(of: node) + ".log" }
    /// The node's pid file.
    func processPath(of node: ClusterFile.Node) -> String { directory(of: node) + ".pid" }

    /// A name for a new data directory of a node whose earlier ones may still exist.
    func unusedName(ofNode id: Int) -> String {
        var (name, number): (String, Int) = ("node-\(id)", 1)
        while !isAbsent("\(path)/\(name)") { (name, number) = ("node-\(id)-\(number + 1)", number + 1) }
        return name
    }

    /// Takes the lock that prevents two `kvctl` processes from starting nodes at once. Closing the descriptor releases it.
    ///
    /// - Parameter deadline: how long to wait for another process; by default not at all.
    func lock(until deadline: Instant = monotonicNow()) throws(Failure) -> Int32 {
        let descriptor = open(path + "/cluster.lock", O_RDWR | O_CREAT | O_CLOEXEC, 0o644)
        if descriptor < 0 { throw .system("can't write to '\(path)'") }
        while flock(descriptor, LOCK_EX | LOCK_NB) != 0 {
            if monotonicNow() < deadline && poll(nil, 0, 20) == 0 { continue }
            close(descriptor)
            throw Failure("another kvctl is starting or stopping nodes in '\(path)'; try again when it is done")
        }
        return descriptor
    }
}

/// Creates a directory and its parents, durably.
func makeDirectory(_ path: String) throws(Failure) {
    do throws(DiskFailure) { try Directories.make(path) } catch {
        throw .system("can't \(error.operation) the directory '\(path)'", error.code)
    }
}

/// Fsyncs a directory, which makes its entries durable.
func syncDirectory(_ path: String) throws(Failure) {
    do throws(DiskFailure) { try Directories.sync(path) } catch {
        throw .system("can't sync the directory '\(path)'", error.code)
    }
}

/// The names in a directory, sorted.
func directoryEntries(_ path: String) throws(Failure) -> [String] {
    do throws(DiskFailure) { return try Directories.entries(path).map(\.name).sorted() } catch {
        throw .system("can't read the directory '\(path)'", error.code)
    }
}

/// True only if the path definitely does not exist. A path that can't be checked counts as present.
func isAbsent(_ path: String) -> Bool {
    var status = stat()
    return lstat(path, &status) != 0 && (errno == ENOENT || errno == ENOTDIR)
}

/// The bytes of a small file; nil when it does not exist. Reading stops soon after `bytesMax`.
func readFile(_ path: String, bytesMax: Int = .max) throws(Failure) -> [UInt8]? {
    let descriptor = open(path, O_RDONLY | O_CLOEXEC)
    if descriptor < 0 {
        if errno == ENOENT || errno == ENOTDIR { return nil }
        throw .system("can't read '\(path)'")
    }
    defer { close(descriptor) }
    var bytes: [UInt8] = []
    var chunk = [UInt8](repeating: 0, count: 64 << 10)
    while true {
        let count = chunk.withUnsafeMutableBytes { read(descriptor, $0.baseAddress, $0.count) }
        if count < 0 && errno == EINTR { continue }
        if count < 0 { throw .system("can't read '\(path)'") }
        if count == 0 { return bytes }
        bytes += chunk[..<count]
        if bytes.count > bytesMax { return bytes }
    }
}

/// Writes a file atomically, through a temporary file and a rename.
func writeFile(_ path: String, _ bytes: [UInt8]) throws(Failure) {
    let temporary = path + ".tmp"
    let descriptor = open(temporary, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0o644)
    if descriptor < 0 { throw .system("can't write '\(path)'") }
    defer { close(descriptor) }
    guard bytes.withView({ writeAll($0, to: descriptor) }), fsync(descriptor) == 0, rename(temporary, path) == 0 else {
        throw .system("can't write '\(path)'")
    }
}
