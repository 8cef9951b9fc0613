import ArgumentParsing
import Client

/// `kvctl machine`: its declaration, and the table of machines (docs/guides/machines.md).
enum MachineCommands {
    static let name: Argument<String> = Argument("name", help: "The machine's name or host, as in 'kvctl machine list'.")
    static let host: Argument<MachineHost> = Argument("host", help: "The new machine's host, as its nodes announce it.")
    static let replacementWait: Option<Int> = Option(
        "wait", default: 600, placeholder: "seconds", help: "Give up when the new nodes have not advanced for this long.",
        problem: Tool.between(1, 86_400))

    static let command: ToolCommand<Tool.Action> = ToolCommand(
        "machine", abstract: "Configures, lists, drains and replaces the machines of a cluster, each with all its nodes.",
        subcommands: [
            ToolCommand(
                "list", on: .server, abstract: "Lists the machines, and whether the cluster can do without each.",
                discussion: """
                    A node is ready if it is connected to its leader and has caught up. A machine can stop if each of its shards \
                    has a quorum of ready voters on other machines that are not drained.
                    """,
                action: .listMachines),
            ToolCommand(
                "drain", on: .server, abstract: "Moves all leaders off a machine, so that you can stop it.",
                discussion: """
                    It changes nothing unless every shard keeps a quorum without this machine and those that are already drained. \
                    The nodes keep voting and serving clients. They stay drained until 'kvctl machine undrain' or their restart.
                    """,
                declares: [Tool.wait, name], action: .drainMachine),
            ToolCommand(
                "undrain", on: .server, abstract: "Lets a machine lead again, and waits until all its nodes have caught up.",
                declares: [Tool.wait, name], action: .undrainMachine),
            ToolCommand(
                "replace", on: .server, abstract: "Checks that a new machine may take over a machine's nodes, and waits for it.",
                discussion: """
                    The old nodes must be down, and every shard must have a quorum without them. While this command waits, start \
                    nodes with the same IDs and empty data directories on the new host. They resync from the other machines. \
                    After an interruption, run it again.

                        kvctl --server 10.0.0.1:7001 machine replace db3 10.0.0.4
                    """,
                declares: [replacementWait, name, host], action: .replaceMachine),
            DescriptionCommands.showCommand,
            DescriptionCommands.configureCommand,
        ])

    static func list(_ values: Values) throws(Failure) -> Int32 {
        let survey: MachineSurvey = try MachineSurvey(values)
        let rows: [Fields] = survey.machines.map { row($0, survey) }
        Report(["machines": rows], text: TextTable(rows).text).print(values)
        return 0
    }

    private static func row(_ name: String, _ survey: MachineSurvey) -> Fields {
        let nodes: [MachineSurvey.Node] = survey.nodes.filter { $0.machine == name }
        let hosts: [String] = Set(nodes.compactMap(\.hosts.first)).sorted()
        return [
            "name": Column("MACHINE", name),
            "hosts": Column("HOST", hosts, text: abridged(hosts, countMax: 2)),
            "zone": Column("ZONE", nodes.compactMap(\.zone).first),
            "nodes": Column("NODES", nodes.map(\.id), text: "\(nodes.count)"),
            "running": Column("RUNNING", nodes.count(where: \.isRunning)),
            "ready": Column("READY", nodes.count { $0.problem == nil }),
            "leaders": Column("LEADERS", nodes.count(where: \.isLeader)),
            "drained": Column("DRAINED", nodes.count { $0.isDrained == true }),
            "canStop": Column("CAN STOP", survey.quorumProblem(without: nodes, countsDrained: false) == nil),
        ]
    }
}
