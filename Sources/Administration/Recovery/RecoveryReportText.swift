import ArgumentParsing
import Base
import Client
import Database
import Node
import Restoring

/// The final report of `kvctl recover`: the state that it built, and the log entries that it left out.
struct RecoveryReportText {
    let recovery: PointInTimeRecovery
    let oldCluster: ClusterID
    let cluster: ClusterFile
    let path: String
    let bytes: Int
    /// The directory with the most up-to-date log.
    let logPath: String

    private var index: LogIndex { recovery.machine.appliedIndex }
    private var keys: Int { (0..<Execution.databases).reduce(0) { $0 + recovery.machine.keyCount($1) } }
    private var excludedEntryCount: Int { Int(max(recovery.excluded.lastIndex, index).rawValue - index.rawValue) }

    var text: String {
        var text = "recovered cluster \(oldCluster) through entry \(index) (\(CommandText.text(recovery.machine.time))) "
        text += "from the files of node \(recovery.source): \(counted(keys, "key"))\n" + excludedText
        if !recovery.hasQuorum {
            text += "The directories are not a quorum: the other nodes may have acknowledged more writes, which are lost too.\n"
        }
        text +=
            "'\(path)' holds cluster \(cluster.clusterID) of \(counted(cluster.nodes.count, "node")), \(byteSize(Int64(bytes)))\n"
        return text + "start it:  kvctl --data \(shellWord(path)) cluster up --detach\n"
    }

    private var excludedText: String {
        let excluded = recovery.excluded
        if excludedEntryCount == 0 { return "left out: nothing, the log ends there\n" }
        var text =
            "left out: entries \(index.next) to \(excluded.lastIndex), with \(counted(excluded.commandCount, "client command"))"
        text += (excluded.lastTime.map { ", the last at \(CommandText.text($0))" } ?? "") + "\n"
        for (index, time, command) in excluded.commands { text += "  " + CommandText.line(command, index: index, time: time) }
        if excluded.unlistedEntries > 0 {
            text +=
                "  not counted: the commands of \(counted(excluded.unlistedEntries, "entry", "entries")) that the log of node "
            text += "\(recovery.mostUpToDate) has compacted or that can't be decoded\n"
        }
        return text + "list them:  kvctl log inspect --commands --full --from-index \(index.next) \(shellWord(logPath))\n"
    }

    var json: String {
        let excluded = recovery.excluded
        let commands = excluded.commands.map { CommandText.json($0.command, index: $0.index, time: $0.time) }
        let leftOutFields: [(String, String)] = [
            ("entries", "\(excludedEntryCount)"), ("lastIndex", "\(excluded.lastIndex)"),
            ("commands", "\(excluded.commandCount)"),
            ("unlistedEntries", "\(excluded.unlistedEntries)"), ("first", JSON.list(commands)), ("log", JSON.string(logPath)),
        ]
        return JSON.object([
            ("directory", JSON.string(path)), ("cluster", JSON.string(cluster.clusterID)), ("nodes", "\(cluster.nodes.count)"),
            ("oldCluster", JSON.string("\(oldCluster)")), ("source", "\(recovery.source)"), ("index", "\(index)"),
            ("time", "\(recovery.machine.time.milliseconds)"), ("keys", "\(keys)"), ("quorum", "\(recovery.hasQuorum)"),
            ("bytes", "\(bytes)"), ("leftOut", JSON.object(leftOutFields)),
        ]) + "\n"
    }
}
