import ArgumentParsing
import Base
import Client
import Glibc
import Posix
import Storage

/// What a local cluster is: written when it is made to `cluster.json` in its data directory, and again when it gets other ports.
package struct ClusterFile: Equatable, Sendable {
    /// Version of this file's format.
    package var format = 1
    /// 32 hexadecimal digits, drawn at random. Nodes of different clusters refuse to talk.
    package var clusterID: String
    /// Whether its nodes have had data: where they have none any more, it is lost, and the cluster is not begun anew.
    package var hasData = false
    /// The nodes, in order of id.
    package var nodes: [Node]
    /// Where node 1 answers HTTP; the others at the ports behind it. Nil: none does.
    package var httpPort: Int?
    /// `kvd --log-level`.
    package var logLevel: String
    /// More options for every `kvd`.
    package var options: [String]

    /// One node.
    package struct Node: Equatable, Sendable {
        /// 1 and up.
        package var id: Int
        /// Where clients connect.
        package var client: Address
        /// Where other nodes connect.
        package var peer: Address
        /// Its data directory, relative to the cluster's.
        package var directory: String
    }

    /// What the operator asks for; nil where nothing was said.
    package struct Request: Equatable, Sendable {
        package var nodes: Int?
        package var clientPort: Int?
        package var peerPort: Int?
        package var httpPort: Int?
        package var logLevel: String?
        package var options: [String]?

        package init(
            nodes: Int? = nil, clientPort: Int? = nil, peerPort: Int? = nil, httpPort: Int? = nil, logLevel: String? = nil,
            options: [String]? = nil
        ) {
            self.nodes = nodes
            self.clientPort = clientPort
            self.peerPort = peerPort
            self.httpPort = httpPort
            self.logLevel = logLevel
            self.options = options
        }
    }

    /// The names of the options that shape a cluster, with the values of a new one.
    package static let defaults = (nodes: 3, clientPort: 7001, peerPort: 7101, logLevel: "info")

    /// A new cluster.
    ///
    /// - Throws: a usage failure when the ports overlap or do not exist.
    package init(_ request: Request, clusterID: ClusterID) throws(Failure) {
        let count = request.nodes ?? ClusterFile.defaults.nodes
        let clientPort = request.clientPort ?? ClusterFile.defaults.clientPort
        let peerPort = request.peerPort ?? ClusterFile.defaults.peerPort
        check(count > 0, "a cluster has at least one node")
        try ClusterFile.requirePorts(count, clientPort, peerPort)
        httpPort = request.httpPort
        self.clusterID = clusterID.description
        logLevel = request.logLevel ?? ClusterFile.defaults.logLevel
        options = request.options ?? []
        nodes = (1...count).map { id in
            Node(
                id: id, client: Address(port: UInt16(clientPort + id - 1)), peer: Address(port: UInt16(peerPort + id - 1)),
                directory: "node-\(id)")
        }
    }

    /// "nodes 1, 2 and 5".
    var nodeNames: String { MemberList(nodes.map { NodeID(UInt32($0.id)) }).description }

    /// Where a node answers HTTP.
    package func http(of node: Node) -> Address? { httpPort.map { Address(port: UInt16(clamping: $0 + node.id - 1)) } }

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

    /// Gives the nodes the ports that are asked for, in a row as in a new cluster. Who a node is does not hang on its addresses.
    ///
    /// - Throws: a usage failure when the ports overlap or do not exist.
    package mutating func move(to request: Request) throws(Failure) {
        guard let first = nodes.first else { return }
        httpPort = request.httpPort ?? httpPort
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
        let list = nodes.map { node in
            JSONValue.object([
                .init("client", .string("\(node.client)")), .init("directory", .string(node.directory)),
                .init("id", .integer(node.id)), .init("peer", .string("\(node.peer)")),
            ])
        }
        var members: [JSONValue.Member] = [
            .init("clusterID", .string(clusterID)), .init("format", .integer(format)), .init("hasData", .bool(hasData)),
            .init("logLevel", .string(logLevel)), .init("nodes", .array(list)),
            .init("options", .array(options.map { .string($0) })),
        ]
        if let httpPort { members.append(.init("httpPort", .integer(httpPort))) }
        return .object(members)
    }

    /// Reads the file's content. Names that it does not know are passed over.
    ///
    /// - Throws: what is missing or wrong.
    package init(_ json: JSONValue) throws(Failure) {
        func need<Value>(_ value: Value?, _ name: String) throws(Failure) -> Value {
            guard let value else { throw Failure("'\(name)' is missing or has the wrong type") }
            return value
        }
        format = try need(json["format"]?.integer, "format")
        guard format == 1 else { throw Failure("format \(format) is not supported by this kvctl") }
        clusterID = try need(json["clusterID"]?.string, "clusterID")
        logLevel = try need(json["logLevel"]?.string, "logLevel")
        // Earlier releases did not note it.
        hasData = json["hasData"] == .bool(true)
        httpPort = json["httpPort"]?.integer
        options = []
        for option in try need(json["options"]?.array, "options") { options.append(try need(option.string, "options")) }
        nodes = []
        for node in try need(json["nodes"]?.array, "nodes") {
            nodes.append(
                Node(
                    id: try need(node["id"]?.integer, "id"),
                    client: try need((node["client"]?.string).flatMap { Address(argument: $0) }, "client"),
                    peer: try need((node["peer"]?.string).flatMap { Address(argument: $0) }, "peer"),
                    directory: try need(node["directory"]?.string, "directory")))
        }
        guard !nodes.isEmpty, ClusterID(text: clusterID) != nil else {
            throw Failure("it lists no nodes or has an invalid cluster ID")
        }
    }

}

/// The directory of a local cluster.
struct ClusterDirectory {
    /// As the operator wrote it.
    let path: String

    init(_ path: String) { self.path = path }

    private var filePath: String { path + "/cluster.json" }

    /// `kvctl` for this cluster, as a shell takes it, for commands that are suggested.
    var tool: String { path == Tool.dataDefault ? "kvctl" : "kvctl --data \(shellWord(path))" }

    /// The cluster that is here.
    ///
    /// - Throws: when there is none, or its file can't be read.
    func file() throws(Failure) -> ClusterFile {
        guard let file = try fileIfPresent() else {
            throw Failure(
                "there is no cluster in '\(path)' (no cluster.json); start one with 'kvctl cluster up', or pass "
                    + "--data DIR or --server HOST:PORT")
        }
        return file
    }

    /// The cluster that is here, or nil when there is none.
    func fileIfPresent() throws(Failure) -> ClusterFile? {
        guard let bytes = try readFile(filePath) else { return nil }
        do throws(Failure) { return try ClusterFile(JSONValue(bytes)) } catch {
            throw Failure("'\(filePath)' is invalid: \(error.message)")
        }
    }

    /// Makes the directory where it is missing, and writes the cluster's file, whole or not at all.
    func write(_ file: ClusterFile) throws(Failure) {
        try makeDirectory(path)
        try writeFile(filePath, Array(file.json.text.utf8))
        // Durable before a node has anything: data without this file is nobody's.
        try syncDirectory(path)
    }

    /// Forgets a cluster whose nodes never came to make anything of their own.
    func removeIfEmpty(_ file: ClusterFile) {
        if file.nodes.contains(where: { !isAbsent(directory(of: $0)) }) { return }
        unlink(filePath)
    }

    /// The data directory of a node, which is its own: what kvctl keeps of it stands beside it.
    func directory(of node: ClusterFile.Node) -> String { path + "/" + node.directory }
    /// Whether there is a node's data: its directory is made by the node, and is a node's once it has an identity.
    func hasData(_ node: ClusterFile.Node) -> Bool { !isAbsent(directory(of: node) + "/" + NodeIdentity.fileName.text) }
    /// Where its output goes.
    func logPath(of node: ClusterFile.Node) -> String { directory(of: node) + ".log" }
    /// Where its process is noted.
    func processPath(of node: ClusterFile.Node) -> String { directory(of: node) + ".pid" }

    /// Takes the lock that keeps two `kvctl` from starting nodes at the same time; it is held until the process ends or the
    /// descriptor is closed.
    func lock() throws(Failure) -> Int32 {
        let descriptor = open(path + "/cluster.lock", O_RDWR | O_CREAT | O_CLOEXEC, 0o644)
        if descriptor < 0 { throw .system("can't write to '\(path)'") }
        if flock(descriptor, LOCK_EX | LOCK_NB) != 0 {
            close(descriptor)
            throw Failure("another kvctl is starting or stopping nodes in '\(path)'; try again when it is done")
        }
        return descriptor
    }
}

/// Makes a directory with its parents, durably.
func makeDirectory(_ path: String) throws(Failure) {
    do throws(DiskFailure) { try Directories.make(path) } catch {
        throw .system("can't \(error.operation) the directory '\(path)'", error.code)
    }
}

/// Makes the names in a directory durable.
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

/// Whether there is certainly nothing of this name. What can't be looked at may be there.
func isAbsent(_ path: String) -> Bool {
    var status = stat()
    return lstat(path, &status) != 0 && (errno == ENOENT || errno == ENOTDIR)
}

/// The bytes of a small file; nil when it does not exist.
func readFile(_ path: String) throws(Failure) -> [UInt8]? {
    let descriptor = open(path, O_RDONLY | O_CLOEXEC)
    if descriptor < 0 {
        if errno == ENOENT || errno == ENOTDIR { return nil }
        throw .system("can't read '\(path)'")
    }
    defer { close(descriptor) }
    var bytes: [UInt8] = []
    var piece = [UInt8](repeating: 0, count: 64 << 10)
    while true {
        let count = piece.withUnsafeMutableBytes { read(descriptor, $0.baseAddress, $0.count) }
        if count < 0 && errno == EINTR { continue }
        if count < 0 { throw .system("can't read '\(path)'") }
        if count == 0 { return bytes }
        bytes += piece[..<count]
    }
}

/// Writes a file under another name and renames it, so that it is never seen half written.
func writeFile(_ path: String, _ bytes: [UInt8]) throws(Failure) {
    let temporary = path + ".tmp"
    let descriptor = open(temporary, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0o644)
    if descriptor < 0 { throw .system("can't write '\(path)'") }
    var rest = bytes[...]
    while !rest.isEmpty {
        let count = rest.withUnsafeBytes { write(descriptor, $0.baseAddress, $0.count) }
        if count < 0 && errno == EINTR { continue }
        if count <= 0 {
            let code = errno
            close(descriptor)
            throw .system("can't write '\(path)'", code)
        }
        rest = rest.dropFirst(count)
    }
    let synced = fsync(descriptor) == 0
    let code = errno
    close(descriptor)
    if !synced { throw .system("can't write '\(path)'", code) }
    if rename(temporary, path) != 0 { throw .system("can't write '\(path)'") }
}
