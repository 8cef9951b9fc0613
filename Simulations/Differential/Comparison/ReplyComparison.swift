import Base
import Commands
import Database

/// Compares the two replies to one step, and collects the tolerances and known differences that make them agree.
package struct ReplyComparison {
    let peer: NewerPeer?
    /// The steps of the sequence up to this one.
    let history: ArraySlice<Step>
    /// How far apart the two servers may have executed a command, in milliseconds.
    let slack: Int64
    private(set) var differences: [String] = []
    private(set) var tolerances: [String] = []
    /// Whether the two sides may hold different data from here on.
    private(set) var endsSequence: Bool = false
    /// What is wrong, if the replies do not make it obvious.
    var note: String = ""

    package init(peer: NewerPeer? = nil, history: ArraySlice<Step> = [], slack: Int64 = 0) {
        self.peer = peer
        self.history = history
        self.slack = slack
    }

    package mutating func agrees(_ step: Step, _ ours: ReplyNode, _ theirs: ReplyNode, before: Observed = Observed()) -> Bool {
        // A lexicographic write can remove other members and still return the same number.
        if ours == theirs, !KnownDifference.isLexical(step) || step.onlyReads { return true }
        if ours != theirs, attempt({ $0.followsRule(step, ours, theirs, before) }) { return true }
        return explains(step, ours, theirs, before) || ours == theirs
    }

    /// Compares two scans that ran to their end or to an error.
    mutating func agrees(_ step: Step, _ ours: FullScan, _ theirs: FullScan) -> Bool {
        if ours.failure != nil || theirs.failure != nil {
            return ours.failure == theirs.failure || explains(step, ours.reply, theirs.reply, Observed())
        }
        guard FullScan.startsAtCursorZero(step) else { return tolerates(.scanCursor) }
        guard ours.found.count == theirs.found.count else { return false }
        return ours.found.allSatisfy { key, value in
            guard let other = theirs.found[key] else { return false }
            return value == other || step.name == "zscan" && numbersAgree([step], ReplyNode(text: value), ReplyNode(text: other))
        } && tolerates(.scanPages)
    }

    // MARK: counting

    /// Returns `applies`, and counts the tolerance if it does.
    mutating func tolerates(_ tolerance: Tolerance, if applies: Bool = true) -> Bool {
        if applies, !tolerances.contains(tolerance.name) { tolerances.append(tolerance.name) }
        return applies
    }

    /// Like `tolerates`, for a difference that must also be documented for the peer and for one of the commands.
    mutating func allows(_ name: String, in commands: [Step], if applies: Bool = true) -> Bool {
        guard applies else { return false }
        let known: KnownDifference = KnownDifference.named(name)
        guard commands.contains(where: { known.covers($0, against: peer) }) else { return false }
        if !differences.contains(name) { differences.append(name) }
        return true
    }

    /// Keeps the counts of `body` only if it succeeds.
    mutating func attempt(_ body: (inout ReplyComparison) -> Bool) -> Bool {
        var trial: ReplyComparison = self
        let succeeds: Bool = body(&trial)
        if succeeds { self = trial } else { note = trial.note }
        return succeeds
    }

    private mutating func explains(_ step: Step, _ ours: ReplyNode, _ theirs: ReplyNode, _ before: Observed) -> Bool {
        let found: KnownDifference.Case = .init(step: step, ours: ours, theirs: theirs, before: before, history: history)
        guard let known = KnownDifference.explain(found, peer: peer) else { return false }
        differences.append(known.name)
        if known.endsSequence, !step.onlyReads { endsSequence = true }
        return true
    }

    // MARK: rules

    private mutating func followsRule(_ step: Step, _ ours: ReplyNode, _ theirs: ReplyNode, _ before: Observed) -> Bool {
        // No rule accepts different types, different kinds of null or different errors.
        guard ours.type == theirs.type, ours.isNull == theirs.isNull, !ours.isError else { return false }
        switch ShapeTable.rule(of: step) {
        case .exact, .scan: return false
        case .dump: return tolerates(.dumpBytes)
        case .unordered: return tolerates(.elementOrder, if: ours.hasSameElements(as: theirs))
        case .unorderedPairs: return tolerates(.elementOrder, if: ours.hasSamePairs(as: theirs))
        case .scores: return numbersAgree([step], ours, theirs)
        case .remaining: return timesAgree(step, ours, theirs)
        case .streamTimes: return streamsAgree(step, ours, theirs)
        case .places: return placesAgree(step, ours, theirs, distances: before.contents)
        case .sorted: return SortOrder(step, before)?.tolerance(ours, theirs).map { tolerates($0) } ?? false
        case .script: return resultsAgree(ScriptResult(step), ours, theirs)
        case .transaction: return transactionsAgree(step, ours, theirs)
        case .randomKey: return choicesAgree(.keys, nil, step, ours, theirs, before)
        case .choice(let elements, let option): return choicesAgree(elements, option, step, ours, theirs, before)
        case .pop: return choicesAgree(.members, nil, step, ours, theirs, before)
        }
    }

    private mutating func choicesAgree(
        _ elements: ReplyRule.Elements, _ option: String?, _ step: Step, _ ours: ReplyNode, _ theirs: ReplyNode,
        _ before: Observed
    ) -> Bool {
        guard let contents = before.contents else { return false }
        let problem: String? = RandomChoice(elements: elements, option: option, step: step, before: contents).problem(
            ours, theirs)
        note = problem ?? ""
        return tolerates(.randomChoice, if: problem == nil)
    }

    /// Compares the replies up to EXEC, and then each result by the rule of its command.
    private mutating func transactionsAgree(_ step: Step, _ ours: ReplyNode, _ theirs: ReplyNode) -> Bool {
        let commands: [Step] = step.commands
        guard ours.elements.count == theirs.elements.count, let mine = ours.elements.last, let other = theirs.elements.last
        else { return false }
        for (command, (one, two)) in zip(commands, zip(ours.elements.dropLast(), theirs.elements)) where one != two {
            guard one.isError, two.isError, explains(command, one, two, Observed()) else { return false }
        }
        guard mine.isAggregate, mine.hasSameShape(as: other) else { return mine == other }
        for (command, (one, two)) in zip(commands.dropFirst(), zip(mine.elements, other.elements)) where !endsSequence {
            guard agrees(command, one, two) else { return false }
        }
        return true
    }
}

extension Step {
    /// Whether the command is certain to change no data.
    fileprivate var onlyReads: Bool {
        guard let name = words.first, let command = name.withView({ CommandTable.standard.find($0) }) else { return true }
        let writing: [String] = command.definition.readsWithout.map { "\($0)" }
        if !writing.isEmpty { return !writing.contains(where: has) }
        return command.scope == .read
    }
}
