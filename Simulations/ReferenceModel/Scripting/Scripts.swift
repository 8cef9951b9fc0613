/// The script cache and the function library. The model knows one Lua program, which calls the commands in its arguments:
///
///     loops, then for each command: "call" or "pcall", the argument count, the arguments
///
/// After each command it runs an empty loop `loops` times. It returns the array of the commands' replies.
package struct Scripts: Equatable, Sendable {
    package struct Source: Sendable {
        package let text: String
        package let sha1: String
    }

    private static let body: String =
        "local r,i={},2 while i<#ARGV do local e=i+1+ARGV[i+1] r[#r+1]=redis[ARGV[i]](unpack(ARGV,i+2,e)) "
        + "for _=1,0+ARGV[1] do end i=e+1 end return r"

    /// The program without flags, and with the flag `no-writes`.
    package static let writing: Source = Source(text: body, sha1: "d19c770d3624655d78f7300212b80cefb6639f86")
    package static let reading: Source = Source(
        text: "#!lua flags=no-writes\n" + body, sha1: "9c1d876d5c8c69061ec87bc8f907045ee7f77f59")
    /// The library `model`, with the program as the functions `writing` and `reading`.
    package static let library: String =
        "#!lua name=model\nlocal function f(_,ARGV) \(body) end redis.register_function('writing',f) "
        + "redis.register_function{function_name='reading',callback=f,flags={'no-writes'}}"

    static let runCommands: Set<String> = ["EVAL", "EVAL_RO", "EVALSHA", "EVALSHA_RO", "FCALL", "FCALL_RO"]

    /// The SHA-1 digests of the cached scripts.
    private var cached: Set<String> = []
    private var hasLibrary: Bool = false

    /// Whether the command runs a script or function that does not exist.
    func isMissing(_ words: Words) -> Bool {
        words[0].hasPrefix("EVALSHA") ? !cached.contains(words[1]) : words[0].hasPrefix("FCALL") && !hasLibrary
    }

    /// Whether the command runs the program with the flag `no-writes`.
    static func declaresNoWrites(_ words: Words) -> Bool { [reading.text, reading.sha1, "reading"].contains(words[1]) }

    /// The calls that the program makes: `call` or `pcall`, and the command.
    package static func calls(in words: Words) -> [(function: String, words: Words)] {
        var (rest, calls): (ArraySlice<String>, [(String, Words)]) = (words.dropFirst(4), [])
        while let function = rest.popFirst(), let count = rest.popFirst().flatMap({ Int($0) }) {
            calls.append((function, Array(rest.prefix(count))))
            rest = rest.dropFirst(count)
        }
        return calls
    }

    /// Whether a node may answer the command without the log. It must first cache a new source through the log.
    func isReadOnly(_ words: Words) -> Bool {
        if words[0] == "SCRIPT" { return words[1] == "EXISTS" || words[1] == "KILL" }
        guard Scripts.runCommands.contains(words[0]) else { return words == ["FUNCTION", "KILL"] }
        return isMissing(words) || words[0].hasSuffix("_RO") || Scripts.declaresNoWrites(words)
    }

    /// Returns the digest; nil for a source that the model doesn't know.
    @discardableResult mutating func cache(_ text: String) -> String? {
        guard let source = [Scripts.writing, Scripts.reading].first(where: { $0.text == text }) else { return nil }
        cached.insert(source.sha1)
        return source.sha1
    }

    /// SCRIPT and FUNCTION.
    mutating func manage(_ words: Words) -> Answer {
        switch (words[0], words[1]) {
        case ("SCRIPT", "LOAD"): return cache(words[2]).map(Answer.text) ?? .any
        case ("SCRIPT", "EXISTS"): return .array(words.dropFirst(2).map { .integer(cached.contains($0) ? 1 : 0) })
        case ("SCRIPT", "FLUSH"): cached = []
        // The model doesn't know which script a node is running at the moment.
        case (_, "KILL"):
            let other: String = words[0] == "SCRIPT" ? "function" : "script"
            return .oneOf([.ok, .error("NOTBUSY "), .error("UNKILLABLE "), .error("BUSY a \(other) is running: use")])
        case ("FUNCTION", "LOAD"):
            if hasLibrary && words[2] != "REPLACE" { return .error("ERR Library 'model' already exists") }
            hasLibrary = true
            return .text("model")
        case ("FUNCTION", "DELETE") where !hasLibrary: return .error("ERR Library not found")
        default: hasLibrary = false
        }
        return .ok
    }
}

extension Model {
    /// EVAL, EVALSHA, FCALL and their read-only forms.
    mutating func runScript(_ words: Words, _ outer: Caller) -> Answer {
        if scripts.isMissing(words) { return .error(words[0].hasPrefix("FCALL") ? "ERR Function not found" : "NOSCRIPT ") }
        if words[0] == "FCALL_RO" && !Scripts.declaresNoWrites(words) {
            return .error("ERR Can not execute a script with write flag using *_ro command.")
        }
        scripts.cache(words[1])
        // SELECT in a script lasts until the script ends.
        var caller: Caller = outer
        caller.nesting = .script(isReadOnly: words[0].hasSuffix("_RO") || Scripts.declaresNoWrites(words))
        var (answers, mayBeKilled): ([Answer], Bool) = ([], true)
        var failure: Answer?
        for (function, command) in Scripts.calls(in: words) where failure == nil {
            let answer: Answer = call(command, &caller)
            if answers.isEmpty && !answer.isError && DataCommand.named(command[0])?.isWrite == true { mayBeKilled = false }
            if answer.isError && function == "call" { failure = answer }
            answers.append(answer.afterLua)
        }
        // The model doesn't count instructions. So clients send SCRIPT KILL only in runs whose scripts write first or never.
        let answer: Answer = failure ?? .array(answers)
        return mayBeKilled ? .oneOf([answer, .error("ERR Script killed by user")]) : answer
    }

    /// The error if a script may not call the command, whatever its user.
    static func scriptError(of words: Words) -> Answer? {
        if words[0] == "NOSUCH" { return .error("ERR Unknown Redis command called from script") }
        if Session.syntaxError(words) != nil { return .error("ERR Wrong number of args calling Redis command from script") }
        let isAllowed: Bool =
            !Scripts.runCommands.contains(words[0]) && !["KV.ONCE", "SCRIPT", "FUNCTION", "WATCH", "UNWATCH"].contains(words[0])
        return isAllowed ? nil : .error("ERR This Redis command is not allowed from script")
    }
}

extension Answer {
    /// The reply after a script has got it in RESP2 and returned it.
    fileprivate var afterLua: Answer {
        switch self {
        case .nullArray: .null
        case .boolean(let flag): .integer(flag ? 1 : 0)
        case .double(let text): .text(text)
        case .number(let number, _): .number(number, isText: true)
        case .integer(let number): .integer(Int(exactly: Double(number)) ?? .min)
        case .array(let parts), .pairs(let parts), .push(let parts): .array(parts.map(\.afterLua))
        case .unordered(let parts), .set(let parts): .unordered(parts.map(\.afterLua))
        case .map(let parts): .unorderedPairs(parts.map(\.afterLua))
        case .byProtocol(let two, _): two.afterLua
        case .oneOf(let answers): .oneOf(answers.map(\.afterLua))
        default: self
        }
    }
}
