import ArgumentParsing
import Base
import Client
import Database
import Restoring

/// `kvctl snapshot restore --skip-index`: the entries whose commands a restore leaves out, and the report of what that changed.
struct SkippedEntries {
    /// The value of `--skip-index`.
    struct Indexes: ArgumentValue {
        let values: [LogIndex]

        init?(argument: String) {
            let numbers: [UInt64] = argument.split(separator: ",", omittingEmptySubsequences: false).map { UInt64($0) ?? 0 }
            if numbers.contains(0) { return nil }
            values = numbers.sorted().map { LogIndex($0) }
        }

        static var expectation: String { "the index of a log entry, or several with commas between them" }
        var argumentText: String { values.map { "\($0)" }.joined(separator: ",") }
    }

    static let index: Option<Indexes> = Option(
        "skip-index", placeholder: "index,...",
        help: "Replay the log archive without the FLUSHALL or FLUSHDB in this entry or, if it has none, without its client "
            + "commands. Not for sharded clusters.")
    static let command: Option<String> = Option(
        "skip-command", placeholder: "name", help: "With --skip-index, leave out only the entry's commands of this name.")

    /// In ascending order; not empty.
    private let indexes: [LogIndex]
    private let name: String?

    /// Nil without `--skip-index`.
    static func given(_ values: Values) throws(Failure) -> SkippedEntries? {
        if let indexes = values[ifGiven: index] { return SkippedEntries(indexes: indexes.values, name: values[ifGiven: command]) }
        if values[ifGiven: command] != nil { throw .usage("--skip-command needs --skip-index") }
        return nil
    }

    static func refusalOfShards(in path: String) -> Failure {
        Failure(
            "--skip-index can't be used with '\(path)', which has backups of a sharded cluster: transactions and moves of the other "
                + "shards depend on each shard's data. Restore to the entry before the mistake with --shard and --until-index, and "
                + "copy the deleted keys back (docs/guides/undoing-a-mistake.md)")
    }

    /// The latest state from which the replay can start.
    var start: PointInTimeRecovery.Target { .index(indexes[0].previous) }

    func fork(_ machine: StateMachine) -> ForkedHistory { ForkedHistory(machine, skipping: indexes, command: name) }

    /// Fails unless something was left out of each entry.
    func requireEffect(_ fork: ForkedHistory, in path: String) throws(Failure) {
        if fork.hasMetShards { throw Self.refusalOfShards(in: path) }
        guard let index = indexes.first(where: { index in !fork.skipped.contains { $0.index == index } }) else { return }
        if index > fork.machine.appliedIndex {
            throw Failure("can't skip entry \(index): the replay ends at entry \(fork.machine.appliedIndex)")
        }
        throw Failure(
            "can't skip entry \(index): it executes no \(name.map { "command '\($0)'" } ?? "client command"). Find the entry with "
                + "'kvctl log inspect --find-command NAME \(shellWord(path))', and don't take one that is marked [repeat]")
    }

    // MARK: reporting

    static func text(_ fork: ForkedHistory) -> String {
        func lines(_ commands: [ArchiveRecovery.ListedCommand]) -> String {
            commands.map { "  " + CommandText.line($0.command, index: $0.index, time: $0.time) }.joined()
        }
        func section(_ sample: ForkedHistory.Sample, _ noun: String, _ finding: String) -> String {
            if sample.count == 0 { return "" }
            let isCut: Bool = sample.count > ForkedHistory.Sample.listedMax
            return "\(counted(sample.count, noun)) \(finding)\(isCut ? "; the first ones" : ""):\n" + lines(sample.first)
        }
        var text: String = "skipped \(counted(fork.skipped.count, "command"))"
        if fork.keptCount > 0 {
            text += ", and kept \(fork.keptCount) more of the same \(fork.indexes.count == 1 ? "entry" : "entries")"
        }
        text += ":\n" + lines(fork.skipped)
        text +=
            "Later commands ran on other data than they did at first: counters continue from their old values, lists keep their\n"
        text += "old elements, and conditional writes and scripts may decide differently.\n"
        text += section(fork.failed, "later command", "failed in this replay")
        text += section(fork.changed, "later command", "got a different reply")
        if fork.failed.count + fork.changed.count == 0 { text += "no later command got a different reply\n" }
        return text + section(fork.laterFlushes, "later command", "flushed the data again (to skip more, use --skip-index N,M)")
    }

    static func fields(_ fork: ForkedHistory) -> Fields {
        func list(_ commands: [ArchiveRecovery.ListedCommand]) -> [Fields] {
            commands.map { CommandText.fields($0.command, index: $0.index, time: $0.time) }
        }
        func object(_ sample: ForkedHistory.Sample) -> Fields { ["count": sample.count, "first": list(sample.first)] }
        return [
            "commands": list(fork.skipped), "kept": fork.keptCount, "failed": object(fork.failed),
            "changed": object(fork.changed), "laterFlushes": object(fork.laterFlushes),
        ]
    }
}
