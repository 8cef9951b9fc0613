import Base
import Client
import Commands
import Database
import Node
import Transfer

/// What would differ if Coracle replaced a Redis server.
package struct RedisAssessment {
    package struct Finding: Equatable {
        /// Whether something that Redis does today would stop working.
        package let isProblem: Bool
        package let topic: String
        package let name: String
        package let text: String
    }

    /// Commands that Redis servers and Sentinels send to each other.
    private static let replicationCommands: Set<String> = [
        "psync", "sync", "replconf", "replicaof", "slaveof", "failover", "restore-asking", "config|rewrite",
    ]
    /// The newest servers that the tests compare Coracle with. Valkey reports a Redis version too, so it comes first.
    private static let comparedServers: [(field: String, name: String, version: [Int])] = [
        ("valkey_version", "Valkey 9.1", [9, 1]), ("redis_version", "Redis 8.8", [8, 8]),
    ]

    package private(set) var findings: [Finding] = []
    /// The number of different commands that Redis has run and Coracle has.
    package private(set) var supportedCommands: Int = 0
    package let plan: ImportPlan
    let server: String
    let keys: Int
    let uptimeSeconds: Int
    package let usedBytes: Int

    /// The rules of docs/guides/sizing.md, with Redis's `used_memory` as the estimate of Coracle's.
    package var memoryBytes: Int { 2 * usedBytes + 256 << 20 }
    package var diskBytes: Int { 5 * usedBytes + 1 << 30 }
    package var problemCount: Int { findings.count(where: \.isProblem) }

    package init(_ survey: RedisSurvey) {
        let info: ServerInfo = survey.info
        server = info["valkey_version"].map { "Valkey \($0)" } ?? "Redis \(info["redis_version"] ?? "?")"
        (keys, uptimeSeconds, usedBytes) = (info.keyCount, info.number("uptime_in_seconds"), info.number("used_memory"))
        plan = ImportPlan(survey.methods, survey.sample)
        checkCommands(survey)
        checkVersion(survey)
        for problem in plan.problems { add(isProblem: true, problem.topic, problem.name, problem.text) }
        checkData(survey)
        checkIndexes()
        checkSettings(survey)
        if plan.method == .scan, let tracking = survey.methods.trackingRefusal {
            add("import", "CLIENT TRACKING", "is refused (\(tracking)), so --scan compares all keys again and again")
        }
        checkWayBack(survey.methods)
        for refusal in survey.refusals { add("not checked", refusal.command, "Redis refused it: \(refusal.error)") }
        if !info.fields.keys.contains(where: { $0.hasPrefix("cmdstat_") }) {
            add("not checked", "commands", "INFO has no command statistics")
        }
        findings = findings.filter(\.isProblem) + findings.filter { !$0.isProblem }
    }

    private mutating func add(isProblem: Bool = false, _ topic: String, _ name: String, _ text: String) {
        findings.append(Finding(isProblem: isProblem, topic: topic, name: name, text: text))
    }

    private static func supportedCommand(_ name: String) -> Command? {
        let table: CommandTable = CommandTable.standard
        let words: [[UInt8]] = name.split(separator: "|", maxSplits: 1).map { Array($0.utf8) }
        guard var command = words.first?.withView({ table.find($0) }) else { return nil }
        if words.count > 1 && command.isContainer {
            guard let subcommand = words[1].withView({ table.find($0, in: command) }) else { return nil }
            command = subcommand
        }
        return command.definition.summary.hasPrefix("Not supported") ? nil : command
    }

    private static func keywords(_ arguments: [ArgumentSyntax]) -> [String] {
        arguments.flatMap { keywords($0.arguments) + ($0.token.map { [$0] } ?? []) }
    }

    private mutating func checkVersion(_ survey: RedisSurvey) {
        if survey.isBeforeRedis7 { add("not checked", "subcommands", "the statistics of Redis 6 and older don't show them") }
        guard let compared = RedisAssessment.comparedServers.first(where: { survey.info[$0.field] != nil }) else { return }
        let version: [Int] = (survey.info[compared.field] ?? "").split(separator: ".").prefix(2).map { Int($0) ?? 0 }
        if !compared.version.lexicographicallyPrecedes(version) { return }
        add(
            "not checked", "version",
            "Coracle was compared with \(compared.name); this newer server may have other replies, options or data formats")
    }

    private mutating func checkCommands(_ survey: RedisSurvey) {
        let info: ServerInfo = survey.info
        for field in info.fields.keys.sorted() where field.hasPrefix("cmdstat_") {
            let (name, calls): (String, Int) = (field.dropFirst("cmdstat_".count).lowercased(), info.number("calls", in: field))
            if calls == 0 { continue }
            if let command = RedisAssessment.supportedCommand(name) {
                supportedCommands += 1
                let missing: [String] = (survey.options[name] ?? []).subtracting(RedisAssessment.keywords(command.syntax))
                    .sorted()
                if missing.isEmpty { continue }
                let list: String = missing.joined(separator: ", ")
                add("not checked", name, "Coracle lacks \(list), and the statistics don't show which options are in use")
            } else if RedisAssessment.replicationCommands.contains(name) || name.hasPrefix("cluster|") {
                add("command", name, "not supported, but usually only manages Redis's replication (\(counted(calls, "call")))")
            } else {
                add(isProblem: true, "command", name, "not supported (\(counted(calls, "call")))")
            }
        }
    }

    private mutating func checkData(_ survey: RedisSurvey) {
        for (number, keys) in survey.info.databases where number >= Execution.databases {
            add(isProblem: true, "database", "\(number)", "has \(counted(keys, "key")), but Coracle has only databases 0 to 15")
        }
        // Valkey lists its Lua engine as a module.
        for module in survey.modules where module != "lua" && module != "ReJSON" {
            if module == "search" {
                add("module", module, "Coracle has FT.SEARCH but not all of its options, and no FT.AGGREGATE")
                continue
            }
            if module == "bf" {
                add(
                    "module", module,
                    "Coracle has Redis's Bloom filters, but not Valkey's, and no cuckoo filters or other sketches")
                continue
            }
            if module == "json" {
                add("module", module, "Coracle's JSON commands follow Redis, whose results differ from Valkey's in some cases")
                continue
            }
            add("module", module, "Coracle can't load modules; this matters only if its commands or types are in use")
        }
        if survey.info.number("cluster_enabled") == 1 {
            add("server", "cluster", "one shard of a Redis Cluster: check every master, and add up their sizes")
        }
        if survey.info["role"] == "slave" { add("server", "replica", "check the master too, which runs other commands") }
    }

    private mutating func checkIndexes() {
        for name in plan.indexes { add("index", name, "Coracle has every option that FT.INFO shows") }
        if plan.indexes.isEmpty { return }
        let effect: String =
            plan.method == .scan
            ? "--scan copies none of them" : "the import copies aliases, and names an index with one of the others"
        add("not checked", "index options", "FT.INFO doesn't show \(IndexList.hiddenFeatures); \(effect)")
    }

    private mutating func checkWayBack(_ methods: ImportMethods) {
        if let reason = methods.exportRefusal {
            add(
                "way back", "export --follow",
                "there is no way back to this server, because \(reason); a rollback needs another Redis")
        } else if !methods.hasFunctions {
            add("way back", "FUNCTION", "is missing, so export --follow works only while Coracle has no function library")
        }
    }

    private mutating func checkSettings(_ survey: RedisSurvey) {
        var seen: Set<String> = []
        // The password is among the users.
        for (name, value) in survey.parameters where name != "requirepass" {
            guard let parameter = ParameterCheck(name: name, value: value), seen.insert(parameter.name).inserted else { continue }
            let isNodeParameter: Bool = RedisDirectives.nodeParameters.contains(parameter.name) || name == "maxclients"
            if parameter.isDefault || name == "protected-mode" || !parameter.isReplicated && !isNodeParameter { continue }
            let words: [[UInt8]] = [parameter.name, value].map { Array($0.utf8) }
            if let problem = parameter.problem {
                add(isProblem: true, "setting", name, "Coracle refuses the value \(value): \(problem)")
            } else {
                let place: String = parameter.isReplicated ? "run: CONFIG SET" : "put in kvd.conf:"
                add("setting", parameter.name, "not Coracle's default; \(place) \(RedisConfiguration.line(words))")
            }
        }
        func value(_ name: String) -> String? { survey.parameters.first { $0.name == name }?.value }
        if let appends = value("appendonly"), appends != "yes" || value("appendfsync") != "always" {
            add("setting", "appendfsync", "Coracle fsyncs every write on a quorum, so writes have a higher latency")
        }
        for (name, usual) in [("bf-error-rate", 0.01), ("bf-initial-size", 100), ("bf-expansion-factor", 2)] {
            guard let text = value(name), Double(text) != usual else { continue }
            add("setting", name, "imported filters keep it, but Coracle lacks it; create new ones with BF.RESERVE or BF.INSERT")
        }
        for line in survey.users {
            let name: String = String(decoding: line.split(separator: 0x20).dropFirst().first ?? [], as: UTF8.self)
            if let problem = RedisConfiguration.problem(withUser: line) {
                add(isProblem: true, "user", name, "Coracle refuses its rules: \(problem)")
            } else if name != "default" || !line.split(separator: 0x20).contains(Array("nopass".utf8)[...]) {
                let exception: String =
                    line.split(separator: 0x20).allSatisfy(RedisConfiguration.isNeeded) ? "" : ", except alldbs"
                add("user", name, "is not imported; create it with the rules that ACL LIST shows\(exception)")
            }
        }
    }
}
