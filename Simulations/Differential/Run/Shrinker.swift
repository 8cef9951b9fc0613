/// Makes a failing sequence as short as it can be while it still shows the same difference.
package struct Shrinker {
    /// Runs a sequence; nil if nothing differs.
    private let run: (CommandSequence) -> Mismatch?
    /// The number of runs left.
    private var budget: Int

    /// - Parameters:
    /// - budget: the maximum number of runs.
    /// - run: runs a sequence.
    package init(budget: Int = 3000, run: @escaping (CommandSequence) -> Mismatch?) {
        self.budget = budget
        self.run = run
    }

    /// The shortest sequence found, and its mismatch.
    package mutating func shrink(_ sequence: CommandSequence, _ mismatch: Mismatch) -> (CommandSequence, Mismatch) {
        var best = sequence
        var found = mismatch
        best.steps = Array(best.steps.prefix(mismatch.index + 1))
        if let again = attempt(best, mismatch) { found = again } else { return (sequence, mismatch) }
        for simpler in [{ $0.isRESP3 = false }, { $0.limits = .defaults }] as [(inout CommandSequence) -> Void] {
            var candidate = best
            simpler(&candidate)
            if candidate != best, let again = attempt(candidate, found) { (best, found) = (truncated(candidate, again), again) }
        }
        var size = 0
        repeat {
            size = best.steps.reduce(0) { $0 + $1.words.count }
            dropSteps(&best, &found)
            shortenArguments(&best, &found)
        } while budget > 0 && best.steps.reduce(0, { $0 + $1.words.count }) < size
        return (best, found)
    }

    /// Runs a candidate. Returns its mismatch if the same command differs, at any step.
    private mutating func attempt(_ candidate: CommandSequence, _ wanted: Mismatch) -> Mismatch? {
        if budget == 0 { return nil }
        budget -= 1
        guard let found = run(candidate), found.name == wanted.name else { return nil }
        return found
    }

    private func truncated(_ sequence: CommandSequence, _ mismatch: Mismatch) -> CommandSequence {
        var sequence = sequence
        sequence.steps = Array(sequence.steps.prefix(mismatch.index + 1))
        return sequence
    }

    /// Drops commands: first halves, then smaller parts, and finally single commands.
    private mutating func dropSteps(_ best: inout CommandSequence, _ found: inout Mismatch) {
        var part = max(1, best.steps.count / 2)
        while budget > 0 {
            var begin = 0
            while begin + 1 < best.steps.count {
                var candidate = best
                candidate.steps.removeSubrange(begin..<min(begin + part, best.steps.count - 1))
                if let again = attempt(candidate, found) {
                    (best, found) = (truncated(candidate, again), again)
                } else {
                    begin += part
                }
            }
            if part == 1 { return }
            part = max(1, part / 2)
        }
    }

    /// Drops arguments and shortens the remaining ones.
    private mutating func shortenArguments(_ best: inout CommandSequence, _ found: inout Mismatch) {
        var index = 0
        while index < best.steps.count {
            var position = best.steps[index].words.count - 1
            while position > 0 {
                for words in Shrinker.shorter(best.steps[index].words, position) {
                    var candidate = best
                    candidate.steps[index].words = words
                    if let again = attempt(candidate, found) {
                        (best, found) = (truncated(candidate, again), again)
                        break
                    }
                }
                if index >= best.steps.count { return }
                position = min(position - 1, best.steps[index].words.count - 1)
            }
            index += 1
        }
    }

    /// Variants of a command with one or two arguments removed, or with one shortened. None has a short TTL.
    private static func shorter(_ words: [Word], _ position: Int) -> [[Word]] {
        var candidates: [[Word]] = []
        var without = words
        without.remove(at: position)
        if position < without.count {
            var twoLess = without
            twoLess.remove(at: position)
            candidates.append(twoLess)
        }
        candidates.append(without)
        let word = words[position]
        var texts: [Word] = []
        if word.count > 1 { texts.append("a".word) }
        if word.count > 1 || (word.first ?? 0x30) > 0x39 { texts.append("0".word) }
        if word.count > 3, word.contains(where: { $0 < 0x30 || $0 > 0x39 }) { texts.append(Word(word.prefix(word.count / 2))) }
        for text in texts {
            var candidate = words
            candidate[position] = text
            candidates.append(candidate)
        }
        return candidates
    }
}
