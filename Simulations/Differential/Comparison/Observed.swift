/// What Coracle held just before a step, for the rules that need more than the two replies.
package struct Observed {
    /// The type of the step's key.
    var type: String?
    /// The data that the step works on, in a form that depends on the command.
    var contents: ReplyNode?

    package init() {}

    /// The reads that find this out.
    struct Queries {
        private var type: Step?
        private var contents: Step?
        var steps: [Step] { [type, contents].compactMap { $0 } }

        init(for step: Step, _ rule: ReplyRule) {
            let words: [Word] = step.words
            guard words.count > 1 || rule == .randomKey else { return }
            switch rule {
            case .randomKey: contents = ReplyRule.Elements.keys.query([])
            case .choice(let elements, _): contents = elements.query(words[1])
            case .pop: contents = ReplyRule.Elements.members.query(words[1])
            case .sorted:
                type = Step(["type".word, words[1]])
                contents = SortOrder.query(step)
            case .places where !step.has("store") && !step.has("storedist"):
                contents = Step(words + ["count".word, "1000000".word, "withdist".word])
            default:
                let source: Int = step.name == "zrangestore" ? 2 : 1
                if KnownDifference.isLexical(step), words.count > source {
                    contents = ReplyRule.Elements.scores.query(words[source])
                } else if step.name == "object", words.count == 3 {
                    type = Step(["type".word, words[2]])
                    if step.has("refcount") { contents = Step(["get".word, words[2]]) }
                } else if step.name == "bitcount" || step.name == "bitpos", words.count > 2 {
                    type = Step(["type".word, words[1]])
                }
            }
        }

        /// - Parameter replies: Coracle's replies to `steps`.
        func observed(_ replies: ArraySlice<[UInt8]>) -> Observed {
            var found: Observed = Observed()
            if type != nil { found.type = replies.first.flatMap { ReplyNode($0) }?.text.lowercasedText }
            if contents != nil { found.contents = replies.last.flatMap { ReplyNode($0) } }
            return found
        }
    }
}
