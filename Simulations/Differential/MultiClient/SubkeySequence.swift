import Base

extension MultiClientSequence {
    /// Hash commands on connection 0, whose keyspace and subkey events connection 1 receives. It needs Redis 8.8. No TTL passes
    /// during a sequence, because Redis reports fields that expire together in no fixed order.
    package init(subkeyEventsOf seed: UInt64, number: Int, length: Int) {
        var generator: SubkeyGenerator = SubkeyGenerator(random: RandomGenerator(seed: seed &* 1_000_003 &+ UInt64(number)))
        let start: [MultiClientStep] = [generator.configure(), MultiClientStep(1, "psubscribe __*")]
        self.init(start + (0..<length).map { _ in generator.draw() }, connections: 2, isRESP3: number % 2 == 1)
        self.number = number
    }
}

private struct SubkeyGenerator {
    var random: RandomGenerator

    private static let keys: [String] = ["h", "h", "h", "a|b", "1:a,b", "a\nb"]
    private static let fields: [String] = ["f", "g", "7", "", "1:f,1:g", "x\ny", "p|q", String(repeating: "w", count: 70)]

    private mutating func pick(_ choices: [String]) -> String { choices[random.index(below: choices.count)] }
    private mutating func options(_ choices: String...) -> [String] { pick(choices).split(separator: " ").map(String.init) }

    mutating func configure() -> MultiClientStep {
        let flags: String = "KESTIVgn".filter { _ in random.chance(2, in: 3) } + (random.chance(1, in: 10) ? "l" : "h")
        return MultiClientStep(0, "config set notify-keyspace-events \(flags)")
    }

    mutating func draw() -> MultiClientStep {
        if random.chance(1, in: 40) { return configure() }
        var step: MultiClientStep = MultiClientStep(0, "ping")
        step.words = command().map { Word($0.utf8) }
        return step
    }

    private mutating func command() -> [String] {
        let key: String = pick(SubkeyGenerator.keys)
        let names: [String] = (0...random.index(below: 4)).map { _ in pick(SubkeyGenerator.fields) }
        let (pairs, count): ([String], [String]) = (names.flatMap { [$0, "1"] }, ["fields", "\(names.count)"])
        let (fields, time): ([String], String) = (count + names, pick(["1", "4000000000", "4100000000", "4200000000"]))
        let parts: [[String]] =
            switch random.index(below: 13) {
            case 0...2: [options("hset", "hmset"), [key], pairs]
            case 3: [options("hsetnx", "hincrby", "hincrbyfloat"), [key, names[0], "2"]]
            case 4: [["hdel", key], names]
            case 5: [options("hgetdel", "hpersist", "hpersist"), [key], fields]
            case 6...7: [["hexpireat", key, time], options("", "", "nx", "xx", "gt", "lt"), fields]
            case 8: [["hgetex", key], options("", "persist", "exat \(time)", "exat \(time)"), fields]
            case 9...10: [["hsetex", key], options("", "", "fnx", "fxx"), options("", "keepttl", "exat \(time)"), count, pairs]
            case 11: [["eval", "redis.call('hset', KEYS[1], ARGV[1], 3) redis.call('hdel', KEYS[1], 'f')", "1", key, names[0]]]
            default: random.chance(1, in: 3) ? [["config", "get", "notify-keyspace-events"]] : [["del", key]]
            }
        return parts.flatMap { $0 }
    }
}
