import Base
import Consensus
import Database
import RESP

/// MEMORY, SHUTDOWN and LOLWUT, and the replies to the unsupported MIGRATE and MODULE.
struct ServerCommands: LocalCommandFamily {
    let call: LocalCall
    let shutdown: Shutdown

    func run(_ local: LocalCommand) {
        switch local {
        case .memoryDoctor: memoryDoctor()
        case .memoryPurge: memoryPurge()
        case .memoryStats: memoryStats()
        case .lolwut: lolwut()
        case .memoryHelp: CommandHelp.reply("MEMORY", Self.memoryHelp, connection.writer)
        case .memoryAllocator: reply("Stats not supported for the current allocator")
        case .shutdown: shutDown()
        case .migrate, .moduleLoad, .moduleLoadWithParameters, .moduleUnload: refuse(local)
        case .moduleList: listModules()
        case .moduleHelp:
            CommandHelp.reply(
                "MODULE", ["LIST", "    List the built-in JSON module. Others can't be loaded."], connection.writer)
        default: unreachable("a local command is routed to its own family")
        }
    }

    private func listModules() {
        let writer: ReplyWriter = connection.writer
        let modules: [BuiltInModule] = BuiltInModule.all
        writer.array(modules.count)
        for module in modules {
            writer.map(4)
            for word in ["name", module.name, "ver"] { writer.bulk(text: word) }
            writer.integer(BuiltInModule.version)
            for word in ["path", "", "args"] { writer.bulk(text: word) }
            writer.array(0)
        }
    }

    // MARK: MEMORY

    private func memoryStats() {
        MetricReply.memory.write(MetricSource(node, for: connection), to: connection.writer)
    }

    private func memoryDoctor() {
        let used = machine.usedMemory
        let resident = context.driverStatistics.residentBytes
        let warning: String = node.memory.warning
        if used < 5 << 20 && warning.isEmpty {
            return reply("This node uses too little memory for a useful report.\n" + systemStateReport)
        }
        var text: String = warning.isEmpty ? "" : "Warning: \(warning).\n"
        if resident > used * 2 + (512 << 20) {
            text +=
                "The process occupies \(resident >> 20) MiB for \(used >> 20) MiB of data: freed memory not yet returned to the OS, "
                + "or the log cache for lagging nodes (KV.STATUS).\n"
        }
        if let worst = node.clients.all.max(by: { $0.output.count < $1.output.count }), worst.output.count > 32 << 20 {
            text +=
                "Client \(worst.address) has \(worst.output.count >> 20) MiB of replies waiting for it: it reads too slowly.\n"
        }
        let once: OnceRetention = OnceRetention(machine)
        if case let held = once.heldSeconds(at: max(context.now.wall, machine.time)), held < once.promisedSeconds {
            text +=
                "KV.ONCE remembers ids for only \(held) s instead of \(once.promisedSeconds) s: "
                + "add memory or shards, or use it for fewer commands.\n"
        }
        if machine.memory.storedBytes(of: .outboxes) > 1 << 20, machine.local.statistics.droppedEvents > 0 {
            text += "Messages wait for another shard, and keyspace events were dropped: check that shard 0 is available.\n"
        }
        reply((text.isEmpty ? "Nothing is wrong with this node's memory.\n" : text) + systemStateReport)
    }

    /// The large kinds of state other than keys; empty if there are none.
    private var systemStateReport: String {
        let lines: [String] = SystemUse.allCases.compactMap { use in
            let bytes: Int = machine.memory.storedBytes(of: use)
            return bytes < 1 << 20 ? nil : "  \(use.noun): \(MemoryBudget.text(bytes))\n"
        }
        if lines.isEmpty { return "" }
        return "The keys take \(MemoryBudget.text(machine.keyBytes)). This other state does not count towards maxmemory:\n"
            + lines.joined()
    }

    /// The most entries that MEMORY PURGE frees itself, so that it does not stall other clients.
    private static let purgedMax = 20_000

    /// MEMORY PURGE: has the driver return free pages to the system without its usual delay.
    private func memoryPurge() {
        machine.freePending(budget: Self.purgedMax)
        node.context.statistics.memoryPurges += 1
        connection.writer.ok()
    }

    static let memoryHelp = [
        "DOCTOR", "    Report memory problems, if there are any.",
        "MALLOC-STATS", "    Reply that allocator statistics are not available.",
        "PURGE", "    Start to return the memory of deleted data to the system now.",
        "STATS", "    Return a breakdown of this node's memory usage.",
        "USAGE <key> [SAMPLES <count>]", "    Return the size of a key and its value in memory, in bytes.",
    ]

    // MARK: others

    /// Rejects commands that need connections to other servers, or code loaded at run time.
    private func refuse(_ local: LocalCommand) {
        if local == .migrate {
            return replyError(
                "ERR MIGRATE is not supported: nodes only connect to their own cluster; use DUMP and RESTORE for one key, or 'kvctl export' and 'kvctl import' for all"
            )
        }
        replyError("ERR MODULE is not supported: a node loads no code; every node has to apply the same commands")
    }

    /// SHUTDOWN [NOSAVE | SAVE] [NOW] [FORCE] [ABORT]: stops this node as SIGTERM does. Acknowledged writes are in the logs of a
    /// majority, so no option can save or lose data. There is no reply unless there is an error.
    private func shutDown() {
        var seen: [String] = []
        for index in 1..<arguments.count {
            let word = arguments[index].text.lowercased()
            guard ["nosave", "save", "now", "force", "abort"].contains(word) else {
                return replyError("ERR syntax error")
            }
            if !seen.contains(word) { seen.append(word) }
        }
        if seen.contains("nosave") && seen.contains("save") || seen.contains("abort") && seen.count > 1 {
            return replyError("ERR syntax error")
        }
        // A stopping node accepts no commands, so no shutdown can be in progress.
        if seen.contains("abort") { return replyError("ERR No shutdown in progress.") }
        context.log(.notice, "client \(connection.address) asked this node to exit (SHUTDOWN)")
        shutdown.begin()
    }

    /// LOLWUT [VERSION n ...]: Redis shows computer art here. Coracle shows a boat.
    private func lolwut() {
        for index in 1..<arguments.count {
            let isKeyword = index == 1 && arguments[index].equalsIgnoringCase("version")
            if !isKeyword && parseInteger(arguments[index]) == nil {
                return replyError("ERR value is not an integer or out of range")
            }
        }
        let sailors =
            "node \(node.id) of \(raft.configuration.members.count), "
            + (raft.role == .leader ? "at the helm" : "rowing along")
        let boat = [
            "            |\\", "            | \\", "            |  \\", "            |   \\", "            |____\\",
            "            |",
            "    ________|________", "    \\  o   o   o   o  /", "~~~~~\\_______________/~~~~~", "   ~~    ~~~    ~~   ~~~",
        ]
        reply(boat.joined(separator: "\n") + "\n\nA coracle floats (\(sailors)). Redis ver. \(Version.redis)\n")
    }
}
