import ArgumentParsing
import Client
import Transfer

/// `kvctl check-redis`: reports what would differ after a migration, and converts a redis.conf.
enum RedisCheckCommand {
    private static let address: Argument<Address> = Argument(
        "address", isRequired: false, help: "The Redis server, as host:port.")
    private static let configuration: Option<String> = Option(
        "config", placeholder: "file", help: "Convert this redis.conf into kvd.conf lines and commands.")

    static let command: ToolCommand<Tool.Action> = ToolCommand(
        "check-redis", abstract: "Reports what would differ if Coracle replaced a Redis server, and converts a redis.conf.",
        discussion: """
            Lists the commands, data types, databases, users and settings that the server uses and Coracle lacks, and the memory \
            and disk that a node needs, and finds out which kind of import Redis allows. It changes nothing on Redis, and needs \
            no Coracle cluster. The exit code is 1 if it finds a problem on the server.

                kvctl check-redis 10.0.0.9:6379
                kvctl check-redis --config /etc/redis/redis.conf
            """,
        declares: [address, configuration] + Access.redisOptions,
        unusedOptions: [.rejected(Tool.server, "it connects only to Redis; give that address as the argument")]
            + [Tool.data, Tool.raw, Tool.formatted, Tool.resp3].map { (option: any Declaration) in .ignored(option) }
            + Access.credentialOptions.map {
                .rejected($0, "it connects only to Redis; use the options that begin with --redis-")
            },
        action: .checkRedis)

    static func run(_ values: Values) throws(Failure) -> Int32 {
        let (server, path): (Address?, String?) = (values[ifGiven: address], values[ifGiven: configuration])
        if server == nil && path == nil { throw .usage("give the address of Redis, or --config with a redis.conf") }
        var (converted, assessment): (RedisConfiguration?, RedisAssessment?) = (nil, nil)
        if let path { converted = try read(path) }
        if let server {
            try Access.chooseTimeout(values)
            let access: Access = try Access.redis(values)
            var survey: RedisSurvey = try RedisSurvey(try Connection(to: server, access: access))
            survey.methods = try ImportMethods(survey.info) { () throws(Failure) in try Connection(to: server, access: access) }
            assessment = RedisAssessment(survey)
        }
        let (first, second): (Report?, Report?) = (assessment.map(report), converted.map(report))
        let text: String = [first?.text, second?.text].compactMap { $0 }.joined(separator: "\n")
        Report(["server": first?.fields, "config": second?.fields], text: text).print(values)
        return assessment?.problemCount ?? 0 == 0 ? 0 : 1
    }

    private static func read(_ path: String) throws(Failure) -> RedisConfiguration {
        let file: MappedFile = try MappedFile(path)
        if file.view.count > RedisConfiguration.bytesMax {
            throw Failure("'\(path)' exceeds the limit of \(byteSize(Int64(RedisConfiguration.bytesMax))) for a redis.conf")
        }
        return withExtendedLifetime(file) { RedisConfiguration(file.view.array) }
    }

    private static func report(_ assessment: RedisAssessment) -> Report {
        func size(_ bytes: Int) -> String { byteSize(Int64(bytes)) }
        var text: String =
            "\(printable(assessment.server)): \(counted(assessment.keys, "key")), \(size(assessment.usedBytes)) used\n"
        text += "each Coracle node needs about \(size(assessment.memoryBytes)) of RAM and \(size(assessment.diskBytes)) of disk\n"
        let hours: String = fixed(Double(assessment.uptimeSeconds) / 3600, 1)
        text += "checked the commands that Redis has run since its start (\(hours) h ago) or CONFIG RESETSTAT: "
        text += "\(assessment.supportedCommands) supported\n"
        text += "to move the data, use: \(assessment.plan.command)\n"
        let flags: String = assessment.plan.flags.joined(separator: " and ")
        text += flags.isEmpty ? "\n" : "read the problems below first, because you accept a loss of data with \(flags)\n\n"
        let rows: [Fields] = assessment.findings.map {
            [
                "level": Column("LEVEL", $0.isProblem ? "problem" : "note"), "topic": Column("TOPIC", $0.topic),
                "name": Column("NAME", $0.name), "text": Column("FINDING", $0.text),
            ]
        }
        if !rows.isEmpty { text += TextTable(rows).text + "\n" }
        let fields: Fields = [
            "version": assessment.server, "keys": assessment.keys, "usedBytes": assessment.usedBytes,
            "nodeMemoryBytes": assessment.memoryBytes, "nodeDiskBytes": assessment.diskBytes,
            "uptimeSeconds": assessment.uptimeSeconds, "supportedCommands": assessment.supportedCommands,
            "problems": assessment.problemCount, "findings": rows, "importMethod": assessment.plan.method.rawValue,
            "importFlags": assessment.plan.flags,
        ]
        return Report(fields, text: text + "\(counted(assessment.problemCount, "problem")) found\n")
    }

    private static func report(_ converted: RedisConfiguration) -> Report {
        let comments: [String] = converted.omitted.map { "# line \($0.line), \($0.name): \($0.reason)" }
        let text: String = [
            ["# For each node's kvd.conf, which also needs id, cluster-id, data, peer-listen and peers:"] + converted.options,
            ["# To run once on the cluster, in this order, as input for redis-cli:"] + converted.commands,
            ["# Left out:"] + comments,
        ].filter { $0.count > 1 }.map { $0.joined(separator: "\n") + "\n" }.joined(separator: "\n")
        let omitted: [Fields] = converted.omitted.map { ["line": $0.line, "name": $0.name, "reason": $0.reason] }
        return Report(["options": converted.options, "commands": converted.commands, "omitted": omitted], text: text)
    }
}
