import ArgumentParsing
import Base
import Client
import Glibc

/// `kvctl cluster add` and `remove`: resize a running local cluster.
enum ClusterResize {
    /// `add`: starts one more node on the next free ports.
    static func add(_ values: Values) throws(Failure) -> Int32 {
        let directory = ClusterDirectory(values[Tool.data])
        let server = try ClusterDirectory.serverPath()
        try directory.file().requireUnsharded(for: "cluster add", use: "member add --shard")
        let lock = try directory.lock()
        defer { close(lock) }
        var cluster = try directory.file().withHoldOfEnvironment()
        var service = MemberService(of: cluster)
        let (client, peer) = try freeAddresses(cluster)
        let id = try service.add("\(peer)")
        let node = ClusterFile.Node(id: id, client: client, peer: peer, directory: "node-\(id)")
        guard isAbsent(directory.directory(of: node)) else {
            throw Failure(
                "'\(directory.directory(of: node))' already exists and belongs to another cluster; move it away and try again")
        }
        cluster.nodes.append(node)
        try cluster.requireDistinctListeners()
        try cluster.requireFreeListeners(of: node)
        try directory.write(cluster)
        let process = try directory.start(node, in: cluster, server: server)
        let isShown = !values[Tool.json]
        if isShown { Console.output("node \(id) started (pid \(process.id)) and is catching up as a learner…\n") }
        service = MemberService(of: cluster)
        let votes = try service.waitUntilVoter(of: id, seconds: values[Tool.wait], isShown: isShown)
        let text: String =
            votes
            ? "node \(id) is now a voter; its client address is \(client)\n"
            : "node \(id) is still a learner; '\(directory.tool) member list' shows its progress\n"
        Report(["id": id, "client": client, "peer": peer, "votes": votes], text: text).print(values)
        return 0
    }

    /// `remove N`: removes the node permanently. Its data directory is left for the operator to delete.
    static func remove(_ values: Values) throws(Failure) -> Int32 {
        let directory = ClusterDirectory(values[Tool.data])
        try directory.file().requireUnsharded(for: "cluster remove", use: "member remove")
        let lock = try directory.lock()
        defer { close(lock) }
        let cluster = try directory.file()
        let node = try ClusterCommands.node(values, cluster)
        let id = node.id
        if cluster.nodes.count == 1 {
            throw .usage("node \(id) is the only node and can't be removed; to stop it, run 'kvctl cluster down'")
        }
        var service = MemberService(of: cluster)
        // An earlier attempt may have removed the member already.
        if try service.members().contains(where: { $0.id == id }) { try service.remove(id) }
        try forget(node, in: directory)
        let path: String = directory.directory(of: node)
        Report(["id": id, "directory": path], text: "node \(id) was removed; you can delete '\(path)'\n").print(values)
        return 0
    }

    /// Stops a removed node and drops it from `cluster.json`. The caller holds the directory's lock.
    static func forget(_ node: ClusterFile.Node, in directory: ClusterDirectory) throws(Failure) {
        // A node exits when it learns of its removal. If it has not exited in time, send it SIGTERM.
        let deadline = monotonicNow() + .milliseconds(3000)
        while directory.process(of: node) != nil, monotonicNow() < deadline { poll(nil, 0, 20) }
        if directory.process(of: node) != nil { _ = ClusterCommands.stop(directory, [node]) }
        var cluster = try directory.file()
        cluster.nodes.removeAll { $0.id == node.id }
        // A file without nodes is invalid, so keep the last node even if the whole cluster has moved to other machines.
        if !cluster.nodes.isEmpty { try directory.write(cluster) }
    }

    /// The next client and peer ports that are neither assigned to a node nor in use.
    static func freeAddresses(_ cluster: ClusterFile) throws(Failure) -> (client: Address, peer: Address) {
        let taken = Set(cluster.nodes.flatMap { [$0.client.port, $0.peer.port] })
        func next(_ ports: [UInt16], besides other: UInt16?) throws(Failure) -> Address {
            var port = Int(ports.max() ?? 1024) + 1
            while port <= 65535 {
                let address = Address(port: UInt16(port))
                if !taken.contains(address.port), address.port != other,
                    (try? ClusterDirectory.requireFree(address, purpose: "a new node", advice: "")) != nil
                {
                    return address
                }
                port += 1
            }
            throw Failure("there is no free port above \(ports.max() ?? 1024)")
        }
        let client = try next(cluster.nodes.map(\.client.port), besides: nil)
        return (client, try next(cluster.nodes.map(\.peer.port), besides: client.port))
    }
}
