import Base
import Database
import RESP

/// Shapes of scripts and functions that call commands of all families.
///
/// There are a few fixed scripts. The commands that they call are generated like any other step and passed as arguments,
/// separated by `|`. So a failing sequence can be shrunk as usual, and the comparison knows which commands were called.
enum ScriptShapes {
    static let family = ShapeFamily(
        "script", kinds: [.string, .number, .list, .hash, .set, .sortedSet], scripts + functions)

    /// Separates two commands.
    static let separator = "|".word

    private static let scripts: [CommandShape] = [
        CommandShape("eval", .script, weight: 60, isSpoilt: false) { g in [source(g)] + arguments(g) },
        CommandShape("eval_ro", .script, weight: 15, isSpoilt: false) { g in [source(g)] + arguments(g) },
        CommandShape("evalsha", .script, weight: 20, isSpoilt: false) { g in [hash(g)] + arguments(g) },
        CommandShape("evalsha_ro", .script, weight: 10, isSpoilt: false) { g in [hash(g)] + arguments(g) },
        CommandShape("script load", weight: 8, isSpoilt: false) { g in [g.chance(90) ? known(g) : source(g)] },
        CommandShape("script exists", weight: 6) { g in g.several(3) { [hash(g)] } },
        CommandShape("script flush", weight: 2) { g in g.maybe(40, [g.word(of: "SYNC", "ASYNC", "NOW")]) },
    ]

    private static let functions: [CommandShape] = [
        CommandShape("function load", weight: 15, isSpoilt: false) { g in g.maybe(70, [g.word("REPLACE")]) + [library(g)] },
        CommandShape("fcall", .script, weight: 30, isSpoilt: false) { g in [function(g)] + arguments(g) },
        CommandShape("fcall_ro", .script, weight: 15, isSpoilt: false) { g in [function(g)] + arguments(g) },
        CommandShape("function delete", weight: 3) { g in [name(g)] },
        CommandShape("function list", .script, weight: 5) { g in
            g.maybe(40, [g.word("LIBRARYNAME"), g.pick(["lib*", "lib1", "*", "none"]).word]) + g.maybe(40, [g.word("WITHCODE")])
        },
        CommandShape("function stats", .script, weight: 3) { _ in [] },
    ]

    // MARK: commands

    /// The number of keys, some keys, and the commands.
    private static func arguments(_ g: Generator) -> [Word] {
        let keys = g.maybe(60, g.several(2) { [g.anyKey()] })
        let count = g.chance(97) ? "\(keys.count)" : g.pick(["-1", "99", "abc", ""])
        var words = [count.word] + keys
        for place in 0..<g.number(1...3) {
            if place > 0 { words.append(separator) }
            words += command(g)
        }
        return words
    }

    /// A command whose reply depends only on the data.
    private static func command(_ g: Generator) -> [Word] {
        while true {
            let shape = g.pick(families).pick(g)
            let words = shape.name.split(separator: " ").map { Word($0.utf8) } + shape.arguments(g)
            if !words.contains(separator), !KnownDifference.isLexical(Step(words)), isPlain(shape) { return words }
        }
    }

    private static let families = [
        StringShapes.family, HashShapes.family, ListShapes.family, SetShapes.family, SortedSetShapes.family, BitmapShapes.family,
        StreamShapes.family, KeyShapes.family, ExpiryShapes.family,
    ]

    /// Whether a command's reply can be compared inside another reply.
    static func isPlain(_ shape: CommandShape) -> Bool {
        [.exact, .unordered, .unorderedPairs, .scores].contains(shape.rule) && !left.contains(shape.name)
    }

    /// Commands whose replies have known differences or depend on time. They are compared only outside scripts.
    private static let left: Set<String> = [
        "dbsize", "lpos", "restore", "xread", "xreadgroup", "xclaim", "xautoclaim", "xsetid", "xinfo groups", "xinfo stream",
        "xinfo consumers", "xpending", "object encoding", "object refcount", "object idletime", "object freq", "zrank",
        "zrevrank", "flushall", "flushdb", "function flush", "swapdb",
    ]

    /// The commands that a step passes to a script.
    static func commands(of step: Step) -> [Step] {
        guard step.words.count > 3, let keys = step.words[2].withView({ parseInteger($0) }), keys >= 0,
            keys < Int64(step.words.count - 3)
        else { return [] }
        return step.words.dropFirst(3 + Int(keys)).split(separator: separator).map { Step(Array($0)) }
    }

    // MARK: script sources

    /// Lua code that splits the arguments into a list of commands.
    private static let opening = """
        local c={{}} for _,a in ipairs(ARGV) do if a=='|' then c[#c+1]={} else table.insert(c[#c],a) end end \
        local call,pcall_=redis.call,redis.pcall\u{20}
        """

    /// The script bodies that use that list.
    private static let bodies = [
        "return call(unpack(c[1]))",
        "return pcall_(unpack(c[1]))",
        "local r={} for i=1,#c do r[i]=pcall_(unpack(c[i])) end return r",
        "local r for i=1,#c do r=call(unpack(c[i])) end return r",
        "redis.setresp(3) return call(unpack(c[1]))",
        "redis.setresp(3) local r=pcall_(unpack(c[1])) redis.setresp(2) return {r,pcall_(unpack(c[#c]))}",
        "return {KEYS,pcall_(unpack(c[1])),#KEYS,#ARGV}",
        "local r=pcall_(unpack(c[1])) return {type(r),type(r)=='table' and #r or 0,r}",
        "local ok,e=pcall(redis.call,unpack(c[1])) return {ok,e}",
        "local r=pcall_(unpack(c[1])) if type(r)=='table' and r.err then return {'failed',r.err} end return r",
        "call(unpack(c[1])) error('in the middle')",
        "call(unpack(c[1])) error({err='MINE in the middle'})",
        "call(unpack(c[1])) local x=nosuch.field",
        "call(unpack(c[1])) return redis.error_reply('MINE and more')",
        "call(unpack(c[1])) return {err='alone'}",
        "call(unpack(c[1])) return redis.status_reply('FINE')",
        "call(unpack(c[1])) return {1.9,-1.9,'x',true,{ok='fine'},{err='BAD thing'},false,{},nil,7}",
        "call(unpack(c[1])) return {true,{double=1.5},{map={a=1}},{set={a=true}},{big_number='123'},"
            + "{verbatim_string={format='txt',string='t'}}}",
        "redis.setresp(3) return {true,false,{double=1.5},{map={a=1}},{set={a=true}},{big_number='123'},"
            + "{verbatim_string={format='txt',string='t'}}}",
    ]

    /// Scripts that are invalid or have flags. None raises a table without an error text, because that crashes Redis 7.0.
    private static let others = [
        "", "return", "return return", "return redis.call()", "return redis.call('get',{})", "return redis.nosuch()", "x=1",
        "return x", "return redis.call('nosuch')", "return redis.call('get')", "return redis.call('eval','return 1',0)",
        "return redis.pcall('multi')", "return {redis.sha1hex(''),redis.REPL_ALL,redis.LOG_WARNING}", "redis.setresp(4)",
        "#!lua\nreturn 1", "#!lua flags=no-writes\nreturn redis.call('set','s1','1')", "#!lua flags=nosuch\nreturn 1",
        "#!nosuch\nreturn 1", "#!lua name=x\nreturn 1", "return redis.error_reply()", "return redis.status_reply(1)",
        "return redis.error_reply('-A b')", "return redis.error_reply('nothing')", "error()", "error('x',0)",
        "return {ok=1}", "return {err=1}", "return 'a',1", "return function() end", "return 1e300", "return 0/0", "return -1/0",
    ].map(\.word)

    private static let texts = bodies.map { (opening + $0).word }

    /// One of the few that are called by their hash.
    private static func known(_ g: Generator) -> Word { texts[g.number(0...3)] }

    private static func source(_ g: Generator) -> Word { g.chance(30) ? known(g) : g.chance(85) ? g.pick(texts) : g.pick(others) }

    private static func hash(_ g: Generator) -> Word {
        if g.chance(5) { return g.pick(["0000000000000000000000000000000000000000", "abc", ""]).word }
        let digits = known(g).withView { hexadecimalDigits(of: SHA1.hash($0)) }
        return g.chance(10) ? digits.map { $0 > 0x60 ? $0 - 0x20 : $0 } : digits
    }

    // MARK: libraries

    private static func name(_ g: Generator) -> Word { g.pick(["lib1", "lib2", "lib1", "none"]).word }

    private static func function(_ g: Generator) -> Word { g.pick(["lib1a", "lib1r", "lib2a", "lib2r", "LIB1A", "none"]).word }

    private static func library(_ g: Generator) -> Word {
        if g.chance(10) { return g.pick(wrongLibraries) }
        let name = g.pick(["lib1", "lib2"])
        let text = """
            #!lua name=\(name)
            local f=function(KEYS,ARGV) \(opening)\(g.pick(bodies)) end
            redis.register_function('\(name)a',f)
            redis.register_function{function_name='\(name)r',callback=f,flags={'no-writes'}\(g.chance(30) ? ",description='reads'" : "")}
            """
        return text.word
    }

    private static let wrongLibraries = [
        "", "return 1", "#!lua\nreturn 1", "#!lua name=lib3", "#!lua name=lib3\nreturn return",
        "#!lua name=lib3\nredis.call('get','s1')", "#!lua name=lib3\nredis.register_function('lib1a',function() end)",
        "#!lua name=lib3\nredis.register_function('a b',function() end)",
        "#!lua name=lib3\nredis.register_function('x',1)", "#!lua name=lib3\nredis.register_function{function_name='x'}",
        "#!lua name=a-b\nredis.register_function('x',function() end)", "#!nosuch name=lib3\n", "#!lua name=lib3 nosuch=1\n",
        "#!lua name=lib3\nredis.register_function{function_name='x',callback=function() end,flags={'nosuch'}}",
    ].map(\.word)
}
