/// The errors that a client has to tell apart, each with whether the command was executed. docs/reference/errors.md is generated
/// from them, one row each, in this order. `ErrorText` has their texts.
package enum DeclaredError: CaseIterable, Sendable {
    case clusterDown, moved, loading, importing, ownDiskFull, disksFull, busy, notLeader, tryAgain, noQuorum
    case maxmemory, nodeMemory, stateShare, largeRequest, largeReadReply, largeWriteReply, largeAcrossShards, memoryContention
    case lostReply, lostRepliesAcrossShards, scriptRolledBack, scriptMemory, stoppedTransaction
    case noAuthentication, wrongPassword, noPermission, denied
    case generic, wrongType, crossSlot, execAbort, noScript, notBusy, unkillable, unblocked
    case noGroup, busyGroup, busyKey, invalidObject, testFailed, noProtocol
    case malformedRequest, tooManyClients, scriptRestricted, scriptFailed, importFailed, reusedID, replyNotStored,
        unconfirmedChange, unconfirmedPause, upgradeNeeded

    package enum Executed: Sendable {
        case no, yes
        /// A script or batch has stopped early, and its earlier writes stay.
        case partly
    }

    package struct Facts: Sendable {
        package let code: ErrorCode
        /// Tells this error from others with its code: the forms of the text after the code, with "..." for omitted parts.
        package let patterns: [String]
        package let executed: Executed
        /// In Markdown, like `advice`.
        package let cause: String
        package let advice: String

        fileprivate init(_ code: ErrorCode, _ patterns: String..., executed: Executed, cause: String, advice: String) {
            self.code = code
            self.patterns = patterns
            self.executed = executed
            self.cause = cause
            self.advice = advice
        }
    }

    package var facts: Facts {
        switch self {
        // MARK: temporary errors
        case .clusterDown:
            Facts(
                .clusterDown, executed: .no,
                cause: "The node has had no leader for 5 s. It is cut off, or the cluster has no quorum. In a sharded "
                    + "cluster, the text can also name an unavailable shard, a full queue, or a lock or slot move that took "
                    + "too long. AUTH and HELLO get it sooner, if the node can't reach the leader and doesn't know the "
                    + "password.",
                advice: "Retry on another node. If that fails too, or the text names a lock or a move, wait, then retry.")
        case .moved:
            Facts(
                .moved, executed: .no, cause: "On the cluster port: another [shard](../guides/sharding.md) owns the key.",
                advice: "Retry at the address in the error. Cluster clients do that by themselves.")
        case .loading:
            Facts(
                .loading, executed: .no,
                cause: "The node is loading its data at start-up, or resyncing after it lost data or diverged, or it has not "
                    + "received the cluster's version or users yet. A new shard, or a snapshot, also waits until it reaches all shards.",
                advice: "Retry on another node.")
        case .ownDiskFull:
            Facts(
                .diskFull, "this node...", executed: .no, cause: "This node's disk is full, so it can't replicate.",
                advice: "Retry on another node.")
        case .disksFull:
            Facts(
                .diskFull, executed: .no,
                cause:
                    "With any other text: too many nodes are [low on disk space](../guides/troubleshooting.md#a-disk-is-full). "
                    + "Reads still work, and deletes do while the logs have space.",
                advice: "Free space, then retry. Another node won't help.")
        case .busy:
            Facts(
                .busy, executed: .no,
                cause: "A [script has run](../guides/scripts.md#stopping-a-long-script) for longer than "
                    + "`busy-reply-threshold`. SCRIPT KILL also gets it while a function runs, and FUNCTION KILL while a "
                    + "script runs.",
                advice: "Retry after the script ends or is killed.")
        case .notLeader:
            Facts(
                .notLeader, executed: .no,
                cause: "A KV.MEMBER change or KV.TRANSFER-LEADER was sent to a follower. Data commands never get this error.",
                advice: "Retry on the leader that the error names. `kvctl` finds the leader for you.")
        case .tryAgain:
            Facts(
                .tryAgain, executed: .no,
                cause: "KV.MEMBER arrived during another membership change, an election or a leadership transfer. Or KV.SHARD "
                    + "ADD can't reach the new shard yet, or the cluster became sharded during a change of settings. "
                    + "Or a change of the placement rules needs a leader in another shard.",
                advice: "Retry. Send KV.MEMBER to the current leader.")
        case .noQuorum:
            Facts(
                .noQuorum, executed: .no, cause: "SENTINEL CKQUORUM found too few connected nodes.",
                advice: "Retry after the nodes are back.")

        // MARK: memory
        case .maxmemory:
            Facts(
                .outOfMemory, "command not allowed when used memory > 'maxmemory'...", executed: .no,
                cause: "The keys have reached `maxmemory` or would exceed it, and nothing can be evicted.",
                advice: "Delete data or raise the limit.")
        case .nodeMemory:
            Facts(
                .outOfMemory, "node ... uses ... The command was not executed...", executed: .no,
                cause: "The nodes are near their memory limit.",
                advice: "Delete data or add RAM.")
        case .stateShare:
            Facts(
                .outOfMemory, "the ... are limited to ...", executed: .no,
                cause: "That [kind of state](../guides/memory.md#state-other-than-keys), such as blocked commands, has used up "
                    + "its memory quota.",
                advice: "Retry after some of it has expired or ended, or add RAM.")
        case .largeRequest:
            Facts(
                .outOfMemory, "the command needs ...", "the command has ...", "the command is larger ...",
                "the transaction is larger ...", executed: .no,
                cause: "The request or its intermediate result is too large for the free memory.",
                advice: "Send a smaller request.")
        case .largeReadReply:
            Facts(
                .outOfMemory, "the reply is larger ...; read the data in smaller parts", executed: .no,
                cause: "The reply of a read is too large for the free memory.",
                advice: "Read a smaller range, or use SCAN.")
        case .largeWriteReply:
            Facts(
                .outOfMemory, "the reply needs ...", executed: .no,
                cause: "The data that a write would return is too large for the free memory.",
                advice: "Retry with a smaller count.")
        case .largeAcrossShards:
            Facts(
                .outOfMemory, "the ... across shards are over ...; the command was not executed...", executed: .no,
                cause: "A shard has too little free memory to copy the arguments, values or replies.",
                advice: "Retry later, or give all keys the same hash tag.")
        case .memoryContention:
            Facts(
                .outOfMemory, "other replies have taken ...", "other large commands have taken ...", executed: .no,
                cause:
                    "Other commands return or bring much data at the same moment. A write has waited in vain for other replies to be sent.",
                advice: "Retry after a short pause.")
        case .lostReply:
            Facts(
                .outOfMemory, "the reply is larger ...; the command was executed", executed: .yes,
                cause: "The reply of a command that removes nothing, such as XCLAIM, did not fit. Or a script returned too much; "
                    + "only one that has written nothing gets this error.",
                advice: "Don't retry.")
        case .stoppedTransaction:
            Facts(
                .outOfMemory, "the transaction was stopped...", executed: .no,
                cause:
                    "Before cluster version 9: another command of the transaction ran out of memory, after one that can't be undone.",
                advice: "Send the remaining commands in smaller transactions.")
        case .lostRepliesAcrossShards:
            Facts(
                .outOfMemory, "the replies of a command across shards ...; the command was executed...", executed: .yes,
                cause: "A transaction that release 0.4.0 began has replies that together exceed "
                    + "[`cross-shard-max-bytes`](across-shards.md#limits).",
                advice: "Don't retry. Use fewer keys next time.")
        case .scriptRolledBack:
            Facts(
                .outOfMemory, "the script ran out of memory and was rolled back ...",
                "the transaction ran out of memory and was rolled back ...",
                "the write ran out of memory and was rolled back ...", executed: .no,
                cause: "A script or transaction ran out of memory after its first write. All its writes were undone.",
                advice: "Retry with a smaller batch.")
        case .scriptMemory:
            Facts(
                .outOfMemory, "the script was stopped...", "node ... uses ... Its earlier writes stay.", executed: .partly,
                cause: "A script ran out of memory. Since cluster version 8, it gets this error only if it has written nothing.",
                advice: "Retry with a smaller batch.")

        // MARK: authentication and permissions
        case .noAuthentication:
            Facts(
                .noAuthentication, executed: .no, cause: "The connection has not logged in.",
                advice: "Send AUTH or `HELLO ... AUTH`.")
        case .wrongPassword:
            Facts(
                .wrongPassword, executed: .no, cause: "The user or password is wrong, or the user is disabled.",
                advice: "Check the credentials. Repeated failures are [delayed](../guides/users.md#failed-logins).")
        case .noPermission:
            Facts(
                .noPermission, executed: .no, cause: "The user may not use this command, key or channel.",
                advice: "Check `ACL LOG` on that node.")
        case .denied:
            Facts(
                .denied, executed: .no,
                cause: "[Protected mode](../guides/users.md#protected-mode) refuses remote clients. The node closes the "
                    + "connection.",
                advice: "Set a password.")

        // MARK: errors in the request
        case .generic:
            Facts(
                .generic, executed: .no,
                cause: "Invalid syntax or value, an unknown command, or an exceeded [limit](limits.md).",
                advice: "Read the text, and see the [exceptions](#special-err-replies).")
        case .wrongType:
            Facts(.wrongType, executed: .no, cause: "The key holds another data type.", advice: "Fix the application.")
        case .crossSlot:
            Facts(
                .crossSlot, executed: .no,
                cause: "The command involves several shards and [exceeds a limit](across-shards.md#limits) "
                    + "or is not supported there.",
                advice: "Give the keys the same hash tag. Send a change of settings outside MULTI and KV.ONCE.")
        case .execAbort:
            Facts(
                .execAbort, executed: .no, cause: "The transaction was discarded as a whole.",
                advice: "If the text contains a temporary error such as `CLUSTERDOWN`, retry the whole transaction. Otherwise "
                    + "fix the queued command that failed.")
        case .noScript:
            Facts(
                .noScript, executed: .no, cause: "EVALSHA or SCRIPT SHOW names a script that is not cached.",
                advice: "Load the script and retry.")
        case .notBusy:
            Facts(
                .notBusy, executed: .no, cause: "SCRIPT KILL or FUNCTION KILL found no running script.",
                advice: "Nothing. For a read-only script, send it to the node that runs the script.")
        case .importing:
            Facts(
                .readOnly, executed: .no, cause: "A live import from Redis is active.",
                advice: "Cut over with `kvctl import --follow --cut-over`, or keep what is imported with KV.IMPORT END.")
        case .unkillable:
            Facts(
                .unkillable, executed: .no, cause: "The script has already written.",
                advice: "Wait until it ends or reaches `script-max-instructions`.")
        case .unblocked:
            Facts(
                .unblocked, executed: .no, cause: "CLIENT UNBLOCK ended a blocking command. Nothing was popped.",
                advice: "Retry if you want to keep waiting.")
        case .noGroup:
            Facts(
                .noGroup, executed: .no, cause: "The stream or consumer group does not exist.",
                advice: "Create it with XGROUP CREATE.")
        case .busyGroup:
            Facts(.busyGroup, executed: .no, cause: "The consumer group already exists.", advice: "Usually ignore it.")
        case .busyKey:
            Facts(.busyKey, executed: .no, cause: "The target key of RESTORE exists.", advice: "Add `REPLACE`.")
        case .invalidObject:
            Facts(.invalidObject, executed: .no, cause: "A HyperLogLog value is corrupt.", advice: "Delete or rebuild the key.")
        case .testFailed:
            Facts(.testFailed, executed: .no, cause: "PFSELFTEST found a bug in the HyperLogLog code.", advice: "Report it.")
        case .noProtocol:
            Facts(
                .noProtocol, executed: .no, cause: "HELLO asked for a protocol other than 2 or 3.",
                advice: "Use RESP2 or RESP3.")

        // MARK: special ERR replies
        case .malformedRequest:
            Facts(
                .generic, "Protocol error: ...", executed: .no,
                cause: "The request is malformed or too large. The node closes the connection.",
                advice: "Fix the client, or send a smaller request.")
        case .tooManyClients:
            Facts(
                .generic, "max number of clients reached", executed: .no, cause: "This node is full.",
                advice: "Retry on another node.")
        case .scriptRestricted:
            Facts(
                .generic, "... script: ... Nothing was executed", executed: .no,
                cause:
                    "A script has done something that [only Redis allows](../guides/scripts.md#errors-and-rollbacks), and was rolled back.",
                advice: "Change the script as the error says. If it names a lock, retry.")
        case .scriptFailed:
            Facts(
                .generic, "the script was stopped ...", "... script: ...", executed: .partly,
                cause: "A script raised an error, or reached a limit. At a limit, its writes are undone.",
                advice: "Retry only if the script is safe to repeat.")
        case .importFailed:
            Facts(
                .generic, "the import failed at ...", executed: .partly,
                cause: "A command in a batch of KV.IMPORT failed. The commands before it stay.",
                advice: "Fix the cause, and start the import again.")
        case .reusedID:
            Facts(
                .generic, "this id was given to another command...", executed: .no, cause: "You reused a KV.ONCE id.",
                advice: "Use a new id.")
        case .replyNotStored:
            Facts(
                .generic, "the command with this id was executed before...", executed: .yes,
                cause: "An earlier attempt of this KV.ONCE succeeded, but its reply was too large to store or has been dropped.",
                advice: "Don't retry.")
        case .unconfirmedChange:
            Facts(
                .generic, "the change is committed, but these shards have not confirmed it...", executed: .yes,
                cause:
                    "The user, function, script or parameter was changed, or CLIENT KILL or UNPAUSE has begun. The named shards follow when they are available.",
                advice: "Don't retry.")
        case .unconfirmedPause:
            Facts(
                .generic, "the pause has begun, but these nodes have not confirmed it...", executed: .yes,
                cause:
                    "CLIENT PAUSE holds the clients of the other nodes. The named ones are down, cut off or have unfinished writes.",
                advice: "If they are stopped, no write takes effect. Otherwise retry, or send CLIENT UNPAUSE.")
        case .upgradeNeeded:
            Facts(
                .generic, "this command can be used when all nodes run a release that has it...", executed: .no,
                cause: "Some nodes run an older release, or the upgrade is held.",
                advice: "Finish the [upgrade](../guides/upgrading.md) first.")
        }
    }
}
