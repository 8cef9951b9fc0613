import ArgumentParsing
import Client
import Database
import Node

/// The command lines of `kvctl shard`, `cluster add-shard` and `cluster remove-shard`.
enum ShardOptions {
    struct Rate: ArgumentValue {
        let bytes: Int64

        init?(argument: String) {
            guard let bytes = parseMemorySize(argument), bytes > 0 else { return nil }
            self.bytes = bytes
        }
        static var expectation: String { "a positive number of bytes, or of kb, mb or gb, such as 20mb" }
        var argumentText: String { "\(bytes)" }
    }

    struct Slots: ArgumentValue {
        let slots: SlotSet

        init?(argument: String) {
            guard let slots = SlotSet(text: argument), !slots.isEmpty else { return nil }
            self.slots = slots
        }
        static var expectation: String { "numbers from 0 to 16383, or ranges of them, such as 0-99,512" }
        var argumentText: String { "\(slots)" }
    }

    static let dryRun: Flag = Flag("dry-run", help: "Print the planned moves, and change nothing.")
    static let rate: Option<Rate> = Option(
        "rate", placeholder: "size", help: "Copy at most this many bytes per second, such as 20mb. (default: no limit)")
    static let maxPause: Option<Int> = Option(
        "max-pause", default: 1000, placeholder: "ms",
        help: "Abort a move that has paused the writes to its slots for this long.",
        problem: Tool.between(1, Int(SlotMove.pauseLimits.upperBound)))
    static let observe: Option<Int> = Option(
        "observe", default: 5, placeholder: "seconds",
        help: "How long to let the nodes watch their clients first, besides what they remember.",
        problem: Tool.between(0, 3600))
    static let force: Flag = Flag(
        "force",
        help: "Add the shard even if the check finds something that would fail, or a minority of its nodes is missing.")
    static let dryAdd: Flag = Flag("dry-run", help: "Check whether the shard can be added, and change nothing.")
    static let newNode: Option<Address> = Option(
        "new-node", placeholder: "address", help: "Client address of a new node, which is asked why if it doesn't reach shard 0.")
    static let apply: Flag = Flag("apply", help: "Apply the proposed placement rules, and report what remains.")
    static let forget: Flag = Flag("forget", help: "Make the nodes forget what they have seen, before they watch.")
    static let ignoreMaxmemory: Flag = Flag(
        "ignore-maxmemory", help: "Move slots even if their target then exceeds maxmemory, and evicts keys or refuses writes.")
    static let nodes: Option<Int> = Option(
        "nodes", help: "Number of nodes in the new shard. (default: as many as shard 0 has)", problem: Tool.between(1, 9))
    static let number: Argument<Int> = Argument(
        "shard", help: "The shard's number, counted from 0.", problem: Tool.between(1, ShardID.countMax - 1))
    static let slots: Argument<Slots> = Argument("slots", help: "Slots and ranges of them, such as 0-99,512.")
    static let target: Argument<Int> = Argument(
        "target", help: "The shard that gets the slots.", problem: Tool.between(0, ShardID.countMax - 1))
    static let abortedShard: Option<Int> = Option(
        "shard", help: "Abort only the move that this shard is in.", problem: Tool.between(0, ShardID.countMax - 1))

    private static let moveOptions: [any Declaration] = [dryRun, rate, maxPause, ignoreMaxmemory, Tool.wait]

    static let command: ToolCommand<Tool.Action> = ToolCommand(
        "shard", abstract: "Adds and removes shards, and moves slots between them, while the cluster serves clients.",
        subcommands: [
            ToolCommand("list", on: .server, abstract: "Lists the shards with their slots, data and moves.", action: .listShards),
            ToolCommand(
                "check", on: .server, abstract: "Finds what doesn't suit several shards, and proposes placement rules.",
                discussion: """
                    It measures the data by key prefix, and asks every node which keys its clients and scripts have used \
                    together since it started. The exit code is 1 if something would fail.
                    """,
                declares: [observe, apply, forget, Tool.wait], action: .checkShards),
            RuleOptions.pin, RuleOptions.spread, RuleOptions.unpin, RuleOptions.list,
            ToolCommand(
                "add", on: .server, abstract: "Adds a shard whose nodes were started with 'kvd --new-shard'.",
                discussion: """
                    The shard has no slots until you run 'shard rebalance'. Nothing changes until the new nodes reach shard 0. \
                    Before the second shard is added, this runs 'shard check', and then makes the cluster sharded for good.

                        kvctl --server 10.0.0.1:7001 shard add 1
                    """,
                declares: [observe, dryAdd, force, newNode, Tool.wait, number], action: .addShard),
            ToolCommand(
                "remove", on: .server, abstract: "Moves the last shard's slots to the other shards, and removes it.",
                discussion:
                    "Keep the shard's nodes running until the command has succeeded. After an interruption, run it again. "
                    + "A shard that is down can be removed only if it owns no slots.",
                declares: moveOptions + [number], action: .removeShard),
            ReplaceCommand.command,
            ToolCommand(
                "move", on: .server, abstract: "Moves the given slots to a shard.", declares: moveOptions + [slots, target],
                action: .moveSlots),
            ToolCommand(
                "rebalance", on: .server, abstract: "Moves slots until all shards have about the same amount of data.",
                discussion: """
                    Nothing moves if every shard is within \(RebalancePlanner.tolerancePercent) % of an equal share. A move that \
                    a failover or a flush aborts is tried up to \(MoveRunner.attemptsMax) times.

                    If you interrupt the command, the current move still finishes, unless you run 'shard abort'. Run the \
                    command again to continue.
                    """,
                declares: moveOptions, action: .rebalance),
            ToolCommand(
                "abort", on: .server,
                abstract:
                    "Aborts the moves and the change of rules unless already decided; their slots and keys stay as they were.",
                declares: [abortedShard, Tool.wait], action: .abortMoves),
        ])

    static let addLocal: ToolCommand<Tool.Action> = ToolCommand(
        "add-shard", on: .machine, abstract: "Starts the nodes of another shard, and adds it to the running cluster.",
        discussion: "See 'kvctl shard add'. After an interruption, run it again.",
        declares: [nodes, observe, dryAdd, force, Tool.wait],
        action: .addLocalShard)

    static let removeLocal: ToolCommand<Tool.Action> = ToolCommand(
        "remove-shard", on: .machine, abstract: "Empties and removes the last shard of the running cluster, and stops its nodes.",
        declares: moveOptions, action: .removeLocalShard)
}
