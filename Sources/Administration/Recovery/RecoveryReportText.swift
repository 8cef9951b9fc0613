import ArgumentParsing
import Base
import Client
import Database
import Node
import Restoring
import Transfer

/// The final report of `kvctl recover`: the states that it built, and the log entries that it left out.
struct RecoveryReportText {
    /// What was recovered for one shard, or for an unsharded cluster. It does not keep the state.
    struct Shard {
        private let keys: Int
        fileprivate let hasQuorum: Bool
        private let bytes: Int
        private let source: NodeID
        private let mostUpToDate: NodeID
        private let index: LogIndex
        private let time: WallTime
        private let excluded: PointInTimeRecovery.ExcludedEntries
        private let logPath: String

        /// - Parameters:
        ///   - bytes: the size of its new state files.
        ///   - logPath: the directory with the most up-to-date log.
        init(_ recovery: PointInTimeRecovery, bytes: Int, logPath: String) {
            keys = recovery.machine.keyCountOfAllDatabases
            (hasQuorum, source, mostUpToDate) = (recovery.hasQuorum, recovery.source, recovery.mostUpToDate)
            (index, time, excluded) = (recovery.machine.appliedIndex, recovery.machine.causalTime, recovery.excluded)
            (self.bytes, self.logPath) = (bytes, logPath)
        }

        private var excludedEntryCount: Int { Int(max(excluded.lastIndex, index).rawValue - index.rawValue) }

        fileprivate var text: String {
            var text: String = "through entry \(index) (\(CommandText.text(time))) "
            text += "from the files of node \(source): \(counted(keys, "key"))\n" + excludedText
            if hasQuorum { return text }
            return text
                + "The directories are not a quorum: the other nodes may have acknowledged more writes, which are lost too.\n"
        }

        private var excludedText: String {
            if excludedEntryCount == 0 { return "left out: nothing, the log ends there\n" }
            var text: String = "left out: entries \(index.next) to \(excluded.lastIndex), "
            text += "with \(counted(excluded.commandCount, "client command"))"
            text += (excluded.lastTime.map { ", the last at \(CommandText.text($0))" } ?? "") + "\n"
            for (index, time, command) in excluded.commands { text += "  " + CommandText.line(command, index: index, time: time) }
            if excluded.unlistedEntries > 0 {
                text += "  not counted: the commands of \(counted(excluded.unlistedEntries, "entry", "entries")) "
                text += "that the log of node \(mostUpToDate) has compacted or that can't be decoded\n"
            }
            return text + "list them:  kvctl log inspect --commands --full --from-index \(index.next) \(shellWord(logPath))\n"
        }

        fileprivate var fields: Fields {
            let leftOut: Fields = [
                "entries": excludedEntryCount, "lastIndex": excluded.lastIndex, "commands": excluded.commandCount,
                "unlistedEntries": excluded.unlistedEntries,
                "first": excluded.commands.map { CommandText.fields($0.command, index: $0.index, time: $0.time) }, "log": logPath,
            ]
            return [
                "source": source, "index": index, "time": time, "keys": keys, "quorum": hasQuorum, "bytes": bytes,
                "leftOut": leftOut,
            ]
        }
    }

    let shards: [Shard]
    let oldCluster: ClusterID
    let cluster: RestoredCluster

    var report: Report {
        var fields: Fields = cluster.fields(replacing: oldCluster) + cluster.account.fields
        var text: String = "recovered cluster \(oldCluster)"
        if shards.count == 1 {
            fields += shards[0].fields
            text += " " + shards[0].text
        } else {
            let list: [Fields] = shards.enumerated().map { ["shard": $0] + $1.fields }
            fields += ["shards": list, "keys": cluster.keys, "quorum": shards.allSatisfy(\.hasQuorum), "bytes": cluster.bytes]
            text += ": \(counted(shards.count, "shard")), \(counted(cluster.keys, "key"))\n"
            for (number, shard) in shards.enumerated() {
                text += "shard \(number): " + shard.text.split(separator: "\n").joined(separator: "\n  ") + "\n"
            }
        }
        return Report(fields, text: text + cluster.summary + cluster.startHint)
    }
}
