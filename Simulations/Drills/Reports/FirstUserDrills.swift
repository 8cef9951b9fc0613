import Base
import Commands
import Database
import Node

@testable import Simulator

/// Access to a cluster that is new, or that still has a node of an old release.
final class FirstUserDrills: ReportDrill, DrillSuite {
    static var exercises: [Exercise] {
        [
            exercise("protectedMode", protectedMode) { ($0.nodeCount, $0.node.access.protectsNewCluster) = (2, true) },
            exercise("firstPassword", firstPassword) {
                ($0.nodeCount, $0.node.noLeaderGrace) = (2, .milliseconds(300))
                $0.node.access.begin(withPassword: Array("secret".utf8), commands: .standard)
            },
            exercise("missingShard", missingShard) { ($0.shardCount, $0.node.noLeaderGrace) = (2, .milliseconds(300)) },
            exercise("awaitedLeader", awaitedLeader) { $0.nodeCount = 2 },
        ]
    }

    /// The second node is missing at first.
    override func begin() throws(Violation) {
        try simulation.begin()
        try crash(machines[1])
        try wait(.milliseconds(1_100))
    }

    private func expectDenial(at machine: Machine) throws(Violation) {
        let remote: Terminal = try open(machine, from: "10.0.0.9")
        try remote.check(["PING": "-DENIED this node runs in protected mode…--aclfile"])
        try remote.expectClose()
    }

    /// A new cluster without a password serves only local clients, unless the cluster or the node turns that off.
    func protectedMode() throws(Violation) {
        let first: Machine = machines[0]
        for (host, command) in [("10.0.0.9", "PING"), ("127.0.0.1", "AUTH u x")] {
            let early: Terminal = try open(first, from: host)
            try early.check([command: "-LOADING this node does not have the cluster's users yet, the command was not executed"])
            try early.expectClose()
        }
        let local: Terminal = try open(first, from: "127.0.0.1")
        try local.check(["PING": "+PONG"])
        local.send("SLOWLOG LEN")
        try local.expectNothing()
        try reconfigure(machines[1]) { $0.access.protectedMode = true }
        try wait(keepaliveInterval * 2)
        try local.expect(":0")
        try expectDenial(at: first)
        try expectLog(first, .warning, "refused client 10.0.0.9:1: protected mode is on…")
        try open(first, .unix).check([
            "INFO stats persistence": "…access_warning:\r…rejected_connections:1\r…", "CONFIG SET requirepass secret": "+OK",
        ])
        try open(first).check([
            "AUTH secret": "+OK", "CONFIG SET requirepass '' protected-mode no": "+OK", "CONFIG RESETSTAT": "+OK",
        ])
        try require(try info(first, "stats"), has: "rejected_connections=0")
        try expectDenial(at: machines[1])
        try open(machines[1], from: "[::1]").check([
            "CONFIG SET protected-mode no": "-ERR…--protected-mode", "CONFIG SET hz 10": "+OK",
        ])
        try reconfigure(machines[1]) {
            ($0.access.protectedMode, $0.server.clientAddress, $0.server.listeners) = (false, "127.0.0.1", ListenerAddresses())
        }
        try open(machines[1]).check(["CONFIG SET protected-mode no": "+OK", "INFO persistence": "…access_warning:\r\n"])
        // A node that restarts from its state file keeps the cluster's access parameters.
        for (mode, channels) in [("yes", "resetchannels"), ("no", "allchannels")] {
            try open(first, .unix).check(
                ["CONFIG SET protected-mode \(mode) acl-pubsub-default \(channels)": "+OK", "SAVE": "+OK"],
                within: keepaliveInterval)
            try reconfigure(first) { _ in }
            if mode == "yes" { try expectDenial(at: first) } else { try open(first, from: "10.0.0.9").check(["GET a": "nil"]) }
            try open(first, .unix).check([
                "CONFIG GET protected-mode": "[… \(mode)]", "CONFIG GET acl-pubsub-default": "[… \(channels)]",
            ])
        }
    }

    /// The start-up password protects a node until the cluster can store it, and never replaces the cluster's users.
    func firstPassword() throws(Violation) {
        let user: Terminal = try open(machines[0], from: "a")
        try user.check(["PING": "-NOAUTH…", "AUTH secret": "+OK", "INFO \(numbered("s", 10))": "", "GET a": "-…"])
        try reconfigure(machines[1]) { $0.release.semantics.removeLast($0.release.semantics.count - 2) }
        try wait(keepaliveInterval * 2)
        let last: LogIndex = leader.seen.commitIndex
        user.send("GET a")
        try user.expectNothing(for: .milliseconds(300))
        try user.expect(
            "-LOADING this node does not…not executed; ACL users are available when…", within: .milliseconds(50) + promptly)
        try require(leader.seen.commitIndex == last, "users are proposed before the cluster can store them")
        for version in 3...5 {
            try reconfigure(machines[1]) { $0.release.semantics.removeLast($0.release.semantics.count - version) }
            try wait(keepaliveInterval * 2)
            try user.check(["ACL SETUSER u +@json": version < 5 ? "-ERR…Unknown command…" : "+OK"])
            try user.check(["CONFIG SET read-lease-ms 100": "+OK", "CONFIG SET read-lease-ms 9": version < 5 ? "-ERR…" : "+OK"])
        }
        try require(
            !machines[0].harness.log.contains {
                $0.message.hasSuffix("the cluster's") || $0.message.hasPrefix("audit: ACL LOAD")
            }, "the first users are logged")
        try user.check(["CONFIG SET requirepass ''": "+OK"])
        try reconfigure(machines[1]) { _ in }
        try expectLog(machines[1], .notice, "this node was started with users or passwords that differ…")
    }

    /// A new shard serves no data until it has reached the other shards.
    func missingShard() throws(Violation) {
        try elect()
        let user: Terminal = try open(leader)
        try user.check(["GET \(key("a", in: 0))": "-LOADING a new shard…"], within: .milliseconds(350) + promptly)
        try reconfigure(machines[1]) { _ in }
        try user.check(["GET a": "nil"], within: keepaliveInterval)
    }

    /// A login that waits for a leader continues as soon as there is one.
    func awaitedLeader() throws(Violation) {
        let user: Terminal = try open(machines[0], from: "a")
        user.send("GET a")
        try simulation.nodeDriver.start(machines[1])
        try expect("a leader", within: raft.electionTimeoutMax * 5) {
            machines[0].node?.raftLeader != nil || user.unreadCount > 0
        }
        try user.expect(machines[0].node?.raftLeader == nil ? "-CLUSTERDOWN…" : "nil")
        try elect()
    }
}
