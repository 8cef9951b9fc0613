import ArgumentParsing
import Base
import Client
import Glibc

/// `kvctl member …`: lists and changes the members of a local or remote cluster.
enum MemberCommands {
    /// `list`: prints the members. A shard that does not respond is reported, and does not hide the others.
    static func list(_ values: Values) throws(Failure) -> Int32 {
        let all: MemberService = try MemberService(values, timeout: .milliseconds(2000))
        let numbers: [Int] = values[ifGiven: Tool.shard].map { [$0] } ?? Array(0..<max(1, all.listings.count))
        var members: [ClusterMember] = []
        var problems: [String] = []
        for number in numbers {
            var service: MemberService = try all.restricted(to: ShardChoice(number: number, node: nil))
            do throws(Failure) { members += try service.members(allowsFollower: true) } catch {
                if numbers.count == 1 { throw error }
                problems.append("the members of shard \(number) are not listed: \(error.message)")
            }
        }
        let rows: [Fields] = members.map(\.row)
        // The table has its header even if no shard responds.
        let headings: [String] = ["NODE", "STATE", "PEER ADDRESS", "CLIENT ADDRESS", "RELEASE", "CONNECTED", "LAG"]
        Report(["members": rows], text: TextTable(rows, headings: headings).text).print(values)
        if !problems.isEmpty { throw Failure(problems.joined(separator: "; ")) }
        return 0
    }

    /// `add ADDRESS`: adds a learner and prints the command that starts it.
    static func add(_ values: Values) throws(Failure) -> Int32 {
        var service = try MemberService(values, ShardChoice(number: values[ifGiven: Tool.shard], node: nil))
        let address = "\(values[Tool.memberAddress])"
        let id = try service.add(address)
        let start = try startLine(id, address, &service)
        let votes = try wait(for: id, start, values, &service)
        Report(["id": id, "votes": votes, "start": start], text: "").print(values)
        return 0
    }

    /// `remove ID`: removes a member.
    static func remove(_ values: Values) throws(Failure) -> Int32 {
        var service = try MemberService(values, ShardChoice(number: nil, node: values[Tool.node]))
        let id = values[Tool.node]
        try remove(id, values, &service)
        let text: String = "node \(id) was removed. If it is running, it will exit. You can delete its data directory\n"
        Report(["id": id], text: text).print(values)
        return 0
    }

    /// `replace ID ADDRESS`: adds the new node first, so that the number of replicas never drops.
    static func replace(_ values: Values) throws(Failure) -> Int32 {
        var service = try MemberService(values, ShardChoice(number: nil, node: values[Tool.node]))
        let (old, address) = (values[Tool.node], "\(values[Tool.memberAddress])")
        guard try service.members().contains(where: { $0.id == old }) else {
            throw .usage("node \(old) is not a member; see 'kvctl member list'")
        }
        let id = try service.add(address)
        let start = try startLine(id, address, &service)
        guard try wait(for: id, start, values, &service, defaultSeconds: 600) else {
            throw Failure(
                "node \(id) is not a voter yet, so node \(old) was not removed. When 'kvctl member list' shows node \(id) as voting, run 'kvctl member remove \(old)'"
            )
        }
        try remove(old, values, &service)
        Report(["id": id, "replaced": old, "start": start], text: "node \(id) has replaced node \(old)\n").print(values)
        return 0
    }

    /// Removes a member. If `--data` holds the same cluster, also stops the node and updates `cluster.json`.
    private static func remove(_ id: Int, _ values: Values, _ service: inout MemberService) throws(Failure) {
        let directory = ClusterDirectory(values[Tool.data])
        guard let local = try? directory.file(), let node = local.nodes.first(where: { $0.id == id }),
            try service.clusterID() == local.clusterID
        else { return try service.remove(id) }
        let lock = try directory.lock()
        defer { close(lock) }
        try service.remove(id)
        try ClusterResize.forget(node, in: directory)
    }

    /// Prints how to start the new node and waits up to `--wait` seconds. Returns whether the node became a voter.
    private static func wait(
        for id: Int, _ start: String, _ values: Values, _ service: inout MemberService, defaultSeconds: Int = 0
    ) throws(Failure) -> Bool {
        let isShown = !values[Tool.json]
        if isShown {
            Console.output(
                "node \(id) was added as a learner. Start it on its machine with its own data directory and addresses, and with the same TLS or secret options as the other nodes:\n\n    \(start)\n\n"
            )
        }
        let seconds = values[ifGiven: Tool.voterWait] ?? defaultSeconds
        if seconds == 0 { return false }
        if !isShown { Console.error("waiting for node \(id); start it with: \(start)\n") }
        let votes = try service.waitUntilVoter(of: id, seconds: seconds, isShown: isShown)
        if isShown { Console.output(votes ? "node \(id) is now a voter\n" : "node \(id) is not a voter yet\n") }
        return votes
    }

    /// The command that starts a new node.
    private static func startLine(_ id: Int, _ address: String, _ service: inout MemberService) throws(Failure) -> String {
        let members = try service.members()
        let all: [(id: Int, peer: String)] = members.map { ($0.id, $0.peer) } + service.otherMembers.map { ($0.id, $0.peer) }
        let peers: String = all.filter { !$0.peer.isEmpty }.map { "\($0.id)=\($0.peer)" }.joined(separator: ",")
        let shards: String = service.listings.isEmpty ? "" : " --shards \(service.listings.count) --cluster-listen HOST:PORT"
        let (clusterID, held): (String, Int64) = try service.settings()
        return
            "kvd --id \(id) --cluster-id \(clusterID) --data ./node-\(id) --listen HOST:PORT --peer-listen \(address) --peers \(peers)\(shards)"
            + (held > 0 ? " --hold-version \(held)" : "")
    }
}
