import ArgumentParsing
import Client
import Glibc

/// `kvctl machine show` and `configure`, which read a cluster's description and connect to no server.
enum DescriptionCommands {
    enum Field: String, CaseIterable, ArgumentValue {
        case name, host, nodes
        case subjectAltName = "subject-alt-name"
    }

    private static let file: Argument<String> = Argument("description", help: "The file that describes the cluster.")
    private static let name: Argument<String> = Argument("name", help: "The name of this machine in the description.")
    private static let only: Argument<String> = Argument("name", isRequired: false, help: "Show only this machine.")
    private static let field: Option<Field> = Option(
        "field", placeholder: "name", help: "Print only this value, on one line for each machine.")
    private static let into: Option<String> = Option(
        "into", default: "/etc/coracle", placeholder: "directory", help: "Directory for the nodes' configuration files.")
    private static let units: Option<String> = Option(
        "units", default: "/etc/systemd/system", placeholder: "directory", help: "Directory for the systemd target.")
    private static let replace: Flag = Flag("replace", help: "Also overwrite files that this command did not generate.")

    static let showCommand: ToolCommand<Tool.Action> = ToolCommand(
        "show", on: .files, abstract: "Validates a cluster's description, and shows its machines and their nodes.",
        discussion: """
            The field subject-alt-name has the names for the machine's certificate, in OpenSSL's notation.

                kvctl machine show cluster.conf db1 --field subject-alt-name
            """,
        declares: [field, file, only], action: .showMachines)

    static let configureCommand: ToolCommand<Tool.Action> = ToolCommand(
        "configure", on: .files, abstract: "Writes the configuration of a machine's nodes from the cluster's description.",
        discussion: """
            It writes ID.conf for each node, and the systemd unit \(MachineConfiguration.targetName), which starts them all. It \
            starts and restarts nothing. Run it again whenever the description changes.

                kvctl machine configure cluster.conf db1
            """,
        declares: [into, units, replace, file, name], action: .configureMachine)

    static func show(_ values: Values) throws(Failure) -> Int32 {
        let cluster: ClusterDescription = try DescriptionParser.read(values[file])
        var machines: [ClusterDescription.Machine] = cluster.machines
        if let wanted = values[ifGiven: only] { machines = [try cluster.machine(named: wanted)] }
        let nodes: [ClusterDescription.Node] = cluster.nodes
        let all: [MachineConfiguration] = machines.map { MachineConfiguration(of: $0, in: cluster, allNodes: nodes) }
        let rows: [Fields] = all.map(row)
        let text: String =
            values[ifGiven: field].map { field in all.map { value(field, of: $0) + "\n" }.joined() } ?? TextTable(rows).text
        Report(["cluster": cluster.clusterID, "shards": cluster.shardCount, "machines": rows], text: text).print(values)
        return 0
    }

    private static func row(_ configuration: MachineConfiguration) -> Fields {
        let machine: ClusterDescription.Machine = configuration.machine
        let ids: [Int] = configuration.nodes.map(\.id)
        let (first, last): (Int, Int) = (machine.shards.lowerBound, machine.shards.upperBound)
        return [
            "name": Column("MACHINE", machine.name),
            "host": Column("HOST", machine.host),
            "zone": Column("ZONE", machine.zone),
            "shards": Column("SHARDS", Array(machine.shards), text: first == last ? "\(first)" : "\(first)-\(last)"),
            "nodes": Column("NODES", ids, text: abridged(ids, countMax: 4)),
            "subjectAltName": configuration.subjectAltName,
        ]
    }

    private static func value(_ field: Field, of configuration: MachineConfiguration) -> String {
        switch field {
        case .name: configuration.machine.name
        case .host: configuration.machine.host
        case .nodes: configuration.nodes.map { "\($0.id)" }.joined(separator: " ")
        case .subjectAltName: configuration.subjectAltName
        }
    }

    static func configure(_ values: Values) throws(Failure) -> Int32 {
        let cluster: ClusterDescription = try DescriptionParser.read(values[file])
        let configuration: MachineConfiguration = MachineConfiguration(of: try cluster.machine(named: values[name]), in: cluster)
        let target: String = "\(values[units])/\(MachineConfiguration.targetName)"
        let files: [GeneratedFile] =
            configuration.files.map { GeneratedFile(path: "\(values[into])/\($0.name)", text: $0.text) }
            + [GeneratedFile(path: target, text: configuration.target)]
        try requireNoOtherNodes(than: configuration, in: values[into])
        for file in files where !values[replace] { try file.requireReplaceable() }
        for (node, file) in zip(configuration.nodes, files) where !values[replace] { try requireSameOrigin(file, of: node.id) }
        for directory in [values[into], values[units]] where isAbsent(directory) {
            try makeDirectory(directory)
            if chmod(directory, 0o755) != 0 { throw .system("can't set the permissions of '\(directory)'") }
        }
        var changed: [String] = []
        for file in files where try file.write() { changed.append(file.path) }
        let fields: Fields = row(configuration) + ["files": files.map(\.path), "changed": changed]
        let text: String =
            "machine \(configuration.machine.name) has \(counted(configuration.nodes.count, "node")) in \(values[into]), "
            + "and the unit \(target); \(counted(changed.count, "file")) changed\n"
        Report(fields, text: text).print(values)
        return 0
    }

    /// The node would run until its next restart, and then refuse its data directory or the other shards.
    private static func requireSameOrigin(_ file: GeneratedFile, of node: Int) throws(Failure) {
        guard let bytes = try readFile(file.path, bytesMax: ConfigurationFile.bytesMax) else { return }
        let (old, new) = (
            MachineConfiguration.origin(in: String(decoding: bytes, as: UTF8.self), of: node),
            MachineConfiguration.origin(in: file.text, of: node)
        )
        guard old.cluster == new.cluster, let (was, now) = zip(old.layout, new.layout).first(where: { $0 != $1 }) else { return }
        throw Failure(
            "node \(node) was configured with \(was), but the description now has \(now). Use 'added-shards' for more shards, and "
                + "'kvctl member add' for more members. If the node has never started, use --replace. Nothing was changed")
    }

    /// A wrong name or reordered lines would give this machine the ids of another one, whose nodes may be running.
    private static func requireNoOtherNodes(than configuration: MachineConfiguration, in directory: String) throws(Failure) {
        if isAbsent(directory) { return }
        var others: [Int] = []
        for entry in try directoryEntries(directory) where entry.hasSuffix(".conf") {
            guard let id = Int(entry.dropLast(5)), !configuration.nodes.contains(where: { $0.id == id }) else { continue }
            if try GeneratedFile.isGenerated("\(directory)/\(entry)") { others.append(id) }
        }
        if others.isEmpty { return }
        throw Failure(
            "\(directory) has generated files for nodes that the description does not put on \(configuration.machine.name): "
                + "\(abridged(others.sorted())). Check the name, and the order of the machines, which determines the ids. "
                + "If those nodes are gone, delete their files. Nothing was changed")
    }
}
