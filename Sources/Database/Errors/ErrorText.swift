import Base

/// The texts of Coracle's own errors. Each takes its code from a `DeclaredError`, so choose the one that says truthfully whether the
/// command was executed, or declare another. Texts with Redis's other codes, and plain ERR texts, are literals where they occur.
///
/// A text that a script can see, or that a shard stores, is replicated state and changes only with a cluster version.
package enum ErrorText {
    // MARK: CLUSTERDOWN

    package static var noLeader: String {
        text(.clusterDown, "no leader is known, the command was not executed; a quorum of nodes must be running and connected")
    }

    package static var noLeaderForSlotMap: String { text(.clusterDown, "this node knows no leader: ask another one") }

    package static var stopping: String { text(.clusterDown, "this node is stopping; the command was not executed") }

    package static var unknownPassword: String {
        text(
            .clusterDown,
            "the password does not match this node's copy of the users, which may be out of date; "
                + "check the password, or try again on a node that reaches the leader")
    }

    package static func noLeader(in shard: ShardID, reason: String) -> String {
        text(.clusterDown, "shard \(shard) has no known leader, the command was not executed; \(reason)")
    }

    package static func noLeaderForKill(in shard: ShardID) -> String {
        text(.clusterDown, "shard \(shard) has no known leader, and no other shard has a script to kill")
    }

    package static func noLink(to shard: ShardID) -> String {
        text(.clusterDown, "this node has no link to shard \(shard) yet: ask another one")
    }

    package static func ignoredNode(_ node: NodeID, by shard: ShardID) -> String {
        text(.clusterDown, "shard \(shard) ignores node \(node); its log says why")
    }

    package static func unknownClusterPort(of shard: ShardID) -> String {
        text(.clusterDown, "this node knows no cluster port of shard \(shard); the command was not executed")
    }

    package static func unreachableClusterPort(of shard: ShardID) -> String {
        text(.clusterDown, "shard \(shard) has no reachable node with a cluster port; the command was not executed")
    }

    package static func forwardingQueueFull(for shard: ShardID, bytes: Int, limit: Int) -> String {
        text(
            .clusterDown,
            "\(bytes) bytes of commands are waiting for a leader of shard \(shard), and the "
                + "limit is \(limit); the command was not executed")
    }

    package static func outboxFull(_ excess: String) -> String { text(.clusterDown, "\(excess); the command was not executed") }

    /// - Parameter what: a plural noun.
    package static func shardFull(_ shard: ShardID, of what: String, limit: Int) -> String {
        text(.clusterDown, "shard \(shard) has \(limit) bytes of \(what), which is the limit; the command was not executed")
    }

    package static func lockTimeout(in shards: [ShardID], milliseconds: Int) -> String {
        text(
            .clusterDown,
            "the keys in shard \(shards.map(\.description).joined(separator: ", ")) could not be locked within "
                + "\(milliseconds) ms (cross-shard-timeout-ms); the command was not executed. "
                + "Check that all shards are available, or give busy keys the same {hash tag}")
    }

    static func transferTimeout(with shards: [ShardID], milliseconds: Int) -> String {
        text(
            .clusterDown,
            "copying a large value to or from shard \(shards.map(\.description).joined(separator: ", ")) made no progress for "
                + "\(milliseconds) ms (cross-shard-timeout-ms); the command was not executed. Check that all shards are available"
        )
    }

    static func valueChangedInTransit(in shard: ShardID) -> String {
        text(.clusterDown, "a large value expired while shard \(shard) was sending it; the command was not executed. Try again")
    }

    package static func keyStaysLocked(in shard: ShardID, milliseconds: Int) -> String {
        text(
            .clusterDown,
            "a command across shards has locked a key in shard \(shard) for more than "
                + "\(milliseconds) ms (cross-shard-timeout-ms); this command was not executed. "
                + "Check that all shards are available, and repeat a KV.ONCE with the same id")
    }

    package static func idNotLookedUp(in shard: ShardID) -> String {
        text(
            .clusterDown,
            "shard \(shard) can't tell now whether an earlier attempt with this id was executed; this one was not. "
                + "Repeat it with the same id")
    }

    package static func readTooLargeToWait(limit: Int) -> String {
        text(
            .clusterDown,
            "a command across shards has locked a key, or its slot is moving, and a read of more than "
                + "\(limit) bytes can't wait for it; try again")
    }

    package static func slotMoveTimeout(milliseconds: Int) -> String {
        text(
            .clusterDown,
            "a slot is moving, and no shard has served it for \(milliseconds) ms "
                + "(cross-shard-timeout-ms); the command was not executed. Check that all shards are available")
    }

    // MARK: LOADING and DISKFULL

    /// kvctl finds the progress between "loading" and the semicolon.
    package static func starting(progress: String) -> String {
        text(.loading, "this node is loading its data, \(progress); the command was not executed")
    }

    package static var diverged: String {
        text(.loading, "this node's data diverged from the majority and it is resyncing; the command was not executed")
    }

    package static var resyncing: String {
        text(.loading, "this node lost data and is resyncing from the cluster; the command was not executed")
    }

    /// - Parameter fault: what is wrong with the shard, and what to do.
    package static func shardOutOfService(_ fault: String) -> String {
        text(.clusterDown, "the command was not executed, because \(fault)")
    }

    package static var newShardNotConnected: String {
        text(.loading, "a new shard serves clients once it has reached all other shards; the command was not executed")
    }

    package static var usersNotLoaded: String {
        text(.loading, "this node does not have the cluster's users yet, the command was not executed")
    }

    package static var belowFloor: String {
        text(
            .loading,
            "this node has not reached cluster version \(ClusterVersion.floor) yet: it is catching up, or the upgrade to the "
                + "previous release is not final; the command was not executed")
    }

    package static var unknownShardMembers: String {
        text(.loading, "this node does not know the members of all shards yet; the snapshot was not started")
    }

    package static var ownDiskFull: String {
        text(
            .ownDiskFull,
            "this node's disk is full and its log can't grow; the command was not executed. Free disk space, or try another node")
    }

    package static func disksFull(shortage: String, usage: String) -> String {
        text(.disksFull, "\(shortage); \(usage). The command was not executed. Delete data or free disk space, and writes resume")
    }

    // MARK: leaders and members

    package static func notLeader(hint: NodeID?) -> String {
        text(.notLeader, hint.map { "node \($0) leads: ask it" } ?? "no leader is known")
    }

    package static var membershipIsChanging: String { text(.tryAgain, "a membership change or an election is still in progress") }

    package static var transferringLeadership: String {
        text(.tryAgain, "this node is transferring leadership: retry on the next leader")
    }

    package static func transferringLeadership(to successor: NodeID) -> String {
        text(.tryAgain, "this node is transferring leadership to node \(successor): retry there")
    }

    package static func newShardUnreachable(number: Int, from node: NodeID, reason: String) -> String {
        text(.tryAgain, "node \(node) has no link to a leader of shard \(number): \(reason)")
    }

    package static func rulesNeedLeader(of shard: ShardID) -> String {
        text(.tryAgain, "shard \(shard) has no known leader, and all shards must agree to a change of the placement rules")
    }

    package static var justSharded: String { text(.tryAgain, "the cluster has just been sharded; the command was not executed") }

    package static func noQuorum(usable: Int) -> String {
        text(
            .noQuorum, "\(usable) usable Sentinels. Not enough available Sentinels to reach the majority and authorize a failover"
        )
    }

    // MARK: shards

    package static func moved(slot: Int, host: String, port: UInt16) -> String { text(.moved, "\(slot) \(host):\(port)") }

    /// For a command that can't run across shards, but could within one.
    package static func needsOneShard(_ reason: String) -> String {
        text(.crossSlot, "\(reason); nothing was executed. Give the keys the same {hash tag} to keep them in one shard")
    }

    /// Adds the `kvctl` command for a placement rule to an error that suggests a hash tag. Returns any other error as it is.
    package static func suggesting(rule: @autoclosure () -> String, in error: String) -> String {
        let suggestsTag: Bool = error.hasSuffix("{hash tag}") || error.hasSuffix("{hash tag} to keep them in one shard")
        return suggestsTag ? "\(error), or add a rule: \(rule())" : error
    }

    package static var channelsOfSeveralShards: String {
        text(.crossSlot, "on the cluster port, the shard channels of a command must belong to one shard")
    }

    package static var importing: String {
        text(
            .importing,
            "You can't write against a read only replica. This cluster imports from Redis; cut over with 'kvctl import --follow --cut-over', or run KV.IMPORT END"
        )
    }

    package static var wrappedSetting: String {
        text(
            .crossSlot,
            "a change of users, functions, scripts or parameters can't be in a transaction or in KV.ONCE; it was not executed")
    }

    package static var searchInTransaction: String {
        text(
            .crossSlot,
            "in a sharded cluster, a transaction with FT.SEARCH, FT.INFO or FT._LIST can't have other commands, WATCH or a "
                + "KV.ONCE id; nothing was executed. Use a pipeline without MULTI")
    }

    package static func unconfirmedPause(by nodes: [NodeID]) -> String {
        text(
            .unconfirmedPause,
            "the pause has begun, but these nodes have not confirmed it: "
                + "\(nodes.map { "\($0)" }.joined(separator: ", ")); if they are running, their clients may still write")
    }

    package static func unconfirmedChange(by shards: [ShardID]) -> String {
        text(
            .unconfirmedChange,
            "the change is committed, but these shards have not confirmed it: "
                + "\(shards.map(\.description).joined(separator: ", ")); each applies it as soon as it is available")
    }

    // MARK: scripts

    package static func busy(isFunction: Bool) -> String {
        let (what, command): (String, String) = isFunction ? ("function", "FUNCTION") : ("script", "SCRIPT")
        return text(
            .busy,
            "a \(what) is running; the command was not executed. \(command) KILL stops it if it has written nothing; "
                + "otherwise it runs until it finishes or reaches script-max-instructions.")
    }

    package static func busy(in shard: ShardID) -> String {
        text(
            .busy,
            "a script or function is running in shard \(shard); the command was not executed. "
                + "SCRIPT KILL or FUNCTION KILL stops it if it has written nothing.")
    }

    package static func wrongKill(isFunctionKill: Bool) -> String {
        text(.busy, isFunctionKill ? "a script is running: use SCRIPT KILL." : "a function is running: use FUNCTION KILL.")
    }

    /// A node recognizes these two, because a Cluster client repeats FUNCTION LOAD and DELETE on every shard.
    package static var libraryNotFound: String { "ERR Library not found" }
    package static func libraryExists(_ name: [UInt8]) -> String {
        "ERR Library '\(String(decoding: name, as: UTF8.self))' already exists"
    }

    package static var notBusy: String { text(.notBusy, "No scripts in execution right now.") }

    package static var scriptHasWritten: String {
        text(.unkillable, "the script has already written data. It runs until it finishes or reaches script-max-instructions.")
    }

    package static func scriptStopped(instructions: Int) -> String {
        text(.scriptFailed, "the script was stopped after \(instructions) instructions, which is the limit")
    }

    package static func scriptStopped(bytes: Int) -> String {
        text(.scriptFailed, "the script was stopped when it had \(bytes) bytes, which is the limit")
    }

    // MARK: KV.ONCE

    package static var idOfBlockedCommand: String {
        text(.reusedID, "this id was given to another command, which waits for data; this one was not executed")
    }

    package static var idOfExecutedCommand: String {
        text(.reusedID, "this id was given to another command, which was executed; this one was not")
    }

    package static var replyDropped: String {
        text(.replyNotStored, "the command with this id was executed before; its reply was not kept, to make room for newer ones")
    }

    package static func replyNotStored(bytes: UInt64, limit: Int) -> String {
        text(
            .replyNotStored,
            "the command with this id was executed before; its reply had \(bytes) bytes "
                + "and was not kept, because the limit is \(limit) bytes")
    }

    // MARK: admission

    package static var protectedMode: String {
        text(
            .denied,
            "this node runs in protected mode: the user 'default' has no password, so only clients on the loopback interface "
                + "are served. From there, set a password (CONFIG SET requirepass), or allow all clients "
                + "(CONFIG SET protected-mode no); or start kvd with --requirepass-file or --aclfile")
    }

    /// `Server` sends the same bytes when it refuses a socket before the node sees it.
    package static var tooManyClients: String { text(.tooManyClients, "max number of clients reached") }

    package static var upgradeNeeded: String {
        text(
            .upgradeNeeded,
            "this command can be used when all nodes run a release that has it: 'kvctl member list' shows which they run")
    }

    package static func upgradeHeld(at version: ClusterVersion) -> String {
        text(
            .upgradeNeeded,
            "this command can be used when all nodes run a release that has it and the upgrade is finalized: the cluster is "
                + "held at version \(version). 'kvctl upgrade finalize' ends the hold, and with it the way back")
    }

    /// Not inlined, so that a caller on the hot path contains only a call.
    @inline(never)
    static func text(_ error: DeclaredError, _ message: String) -> String { "\(error.facts.code.rawValue) \(message)" }
}
