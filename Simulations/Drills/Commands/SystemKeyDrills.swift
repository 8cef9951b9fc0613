import Base
import Database
import Node

@testable import Simulator

/// The stored formats of system keys. Each case adds keys to a copy of the node's state, which is then encoded and loaded.
final class SystemKeyDrills: CommandDrill, DrillSuite {
    static var exercises: [Exercise] {
        [exercise("blocking", blocking), exercise("pubSub", pubSub), exercise("others", others), exercise("imports", imports)]
    }

    private typealias Bytes = [UInt8]

    private let client: Bytes = [0, 0, 0, 9] + Bytes(repeating: 1, count: 16)
    private let zero: Bytes = Bytes(repeating: 0, count: 8)
    /// The sequence number of the added key, and so the highest valid one.
    private var top: UInt64 { state.changes + 1 }

    override func begin() throws(Violation) {
        try super.begin()
        try ask(leader, "MSET a 1 a 2 a 3 a 4 a 5", gives: .ok)
    }

    private func name(_ number: UInt64) -> Bytes { bytes(number.byteSwapped) }
    private func pad(_ count: Int) -> Bytes { Bytes(repeating: 97, count: count) }
    private func words(_ words: String...) -> Bytes {
        words.reduce([UInt8(words.count)]) { join($0, [UInt8($1.count)], bytes($1)) }
    }

    private func load(_ code: UInt8, _ keys: [(Bytes, Bytes)], expires: Bool = false, isValid: Bool) throws(Violation) {
        guard let kind = SystemKeyKind(rawValue: code) else { throw Violation(.drill, "system keys of kind \(code) are unknown") }
        let copy: StateMachine = try loadedState()
        for (key, value) in keys {
            key.withView { key in
                value.withView { copy.execution.setSystemKey(kind, key, $0, expiryTime: expires ? 1 << 42 : nil) }
            }
        }
        try require(
            ((try? copy.readBack()) != nil) == isValid,
            "a state with the \(kind) keys \(keys) is \(isValid ? "refused" : "loaded")")
    }

    /// Tries each name with the first good value, and each value with the first good name.
    private func table(_ code: UInt8, expires: Bool = false, names: [Bytes], bad badNames: [Bytes], values: [Bytes], bad: [Bytes])
        throws(Violation)
    {
        for key in names.dropFirst() + badNames {
            try load(code, [(key, values[0])], expires: expires, isValid: names.contains(key))
        }
        for value in values + bad { try load(code, [(names[0], value)], expires: expires, isValid: values.contains(value)) }
        try load(code, [(names[0], values[0])], expires: !expires, isValid: code == 1)
    }

    /// A blocked command or a pending delivery is loaded only if it can be executed.
    func blocking() throws(Violation) {
        let (head, pop): (Bytes, Bytes) = (client + zero, words("blpop", "k", "0"))
        func blocked(_ fields: Bytes, _ rest: Bytes...) -> Bytes { rest.reduce(head + fields, +) }
        let (usual, once): (Bytes, Bytes) = ([15, 2, 1, 0, 1, 1], join([0, 3, 1, 6, 1, 2, 7], pad(16)))
        let (good, badNames): (Bytes, [Bytes]) = (blocked(usual, pop), [name(top + 1), zero + [0]])
        try table(
            1, names: [name(top)], bad: badNames,
            values: [good, blocked(once, [1, 97], pop), blocked(once, [128, 1], pad(128), pop)],
            bad: [
                head, good + [0], good.dropLast(), blocked([16, 2, 1, 0, 1, 1], pop), blocked([0, 2, 9, 0, 1, 1], pop),
                blocked([0, 2, 1, 0, 1, 0], pop), blocked([0, 2, 1, 0, 1, 3], pop), blocked(usual, words("lpop", "k")),
                blocked(usual, [0]), blocked(once, [0], pop), blocked(once, [129, 1], pad(129), pop), blocked(once, [9]),
            ])
        try load(1, [(name(1), good), (name(2), good)], isValid: false)
        let push: Bytes = words("lpush", "k", "v")
        try table(
            2, names: [name(top)], bad: badNames, values: [blocked([15, 1], push), blocked([0, 0])],
            bad: [
                head, blocked([16, 0]), blocked([0, 2], push), blocked([0, 0], push), blocked([0, 1], pop), blocked([0, 1, 0]),
                blocked([0, 1], push).dropLast(),
            ])
        try table(8, names: [name(0xFFFF_FFFF)], bad: [name(1 << 32), zero + [0]], values: [[]], bad: [[0]])
    }

    /// Subscriptions, positions and messages are loaded only if they are complete, and a channel's offsets are consecutive.
    func pubSub() throws(Violation) {
        try table(
            4, names: [join([1], client, [97]), join([3], client)], bad: [join([4], client), client.reversed()],
            values: [[], zero, zero + bytes(1)],
            bad: [[0], pad(9), zero + zero, bytes(1) + zero, zero + pad(9)])
        func message(_ head: Bytes = [1, 1], time: UInt64 = 0, offset: UInt64 = 1, _ rest: String = "cm") -> Bytes {
            join(head, bytes(time), bytes(offset), zero, [1, 0, 0, 0], bytes(rest))
        }
        let empty: Bytes = message([3, 1], "c")
        try table(
            5, names: [name(top), name(1)], bad: [name(top + 1)], values: [message(), message([2, 3], offset: top), empty],
            bad: [
                message([4, 1]), message([1, 2]), message([3, 1]), message(time: .max), message(offset: 0),
                message(offset: top + 1), message([1, 1], ""),
            ])
        try table(5, names: [zero], bad: [], values: [bytes(top)], bad: [bytes(top + 1), zero + [0]])
        for (second, isValid) in [
            (message(offset: 2), true), (message(offset: 3), false), (message(), false), (message([1, 3]), true),
        ] {
            try load(5, [(name(1), message()), (name(4), second)], isValid: isValid)
        }
        try load(5, [(name(1), empty), (name(4), message(offset: 2))], isValid: false)
        try table(9, names: [client], bad: [client + [0]], values: [pad(256)], bad: [[], pad(257)])
        try table(
            10, expires: true, names: [[1, 1, 0, 97]], bad: [[0, 1, 0, 97], [1, 2, 0, 97]], values: [zero], bad: [pad(9)])
        try table(11, names: [name(9)], bad: [name(1 << 32)], values: [pad(16) + zero], bad: [pad(25), pad(16) + bytes(1 << 63)])
        try table(12, names: [[]], bad: [[0]], values: [pad(4_096)], bad: [pad(4_097)])
    }

    /// Watches, KV.ONCE replies, scripts and settings are loaded only if every field is in its range.
    func others() throws(Violation) {
        let watch: Bytes = join([1], bytes(.max))
        try table(
            3, names: [join(client, [15, 97]), client], bad: [join(client, [16]), zero], values: [watch, join([0], zero)],
            bad: [join([2], zero), join([1], bytes(.max - 1)), watch + [0]])
        try load(3, [(client, [33]), (client + [0], watch)], isValid: false)
        func reply(_ form: UInt8, _ text: String, after: UInt64 = 0) -> Bytes {
            join(pad(16), bytes(top + after), [form], bytes(text))
        }
        for (code, tag): (UInt8, Int) in [(6, 0), (17, 8)] {
            try table(
                code, expires: true, names: [pad(tag + 1), pad(tag + 128)], bad: [pad(tag), pad(tag + 129)],
                values: [
                    reply(6, ":1\r\n"), reply(5, ""), reply(4, "12345678"), reply(0x85, "ab"), reply(0x82, ":1\r\n:2\r\nab"),
                ],
                bad: [pad(24), reply(5, "", after: 1), reply(7, ""), reply(4, ":1\r\n"), reply(0x85, "a"), reply(3, ":1\r\n:")])
        }
        try load(17, [(pad(9), reply(5, "")), (pad(10), reply(5, ""))], expires: true, isValid: false)
        try table(
            7, names: [bytes("sa"), bytes("fa")], bad: [bytes("s"), bytes("xa")],
            values: [join([1], bytes(top)), join([0], zero, [97])],
            bad: [zero, join([2], zero), join([0], bytes(top + 1))])
        try table(7, names: [bytes("ua")], bad: [], values: [bytes(top)], bad: [bytes(top + 1), zero + [0]])
        try table(13, names: [[]], bad: [[0]], values: [pad(1)], bad: [[]])
        try table(
            20, names: [[]], bad: [[0]], values: [join([1, 0], pad(24)), join([1, 2], pad(24 + 65_536))],
            bad: [join([1, 1], pad(23)), join([2, 1], pad(24)), join([1, 3], pad(24)), join([1, 1], pad(25 + 65_536))])
    }

    /// An import stores its position, and suspends expiry until it ends, even across a restart.
    func imports() throws(Violation) {
        try open(leader).check([
            "FLUSHALL": "+OK", "KV.IMPORT STATUS": "[state inactive generation :0 position ]", "KV.IMPORT BEGIN 1 0": "",
            "KV.IMPORT BEGIN 7 1": "", "KV.IMPORT APPLY 7 1 here ''": "+OK", "SET k v PXAT 1": "+OK", "GET k": "v",
            "PEXPIREAT k 1": ":1", "GETEX k PXAT 1": "v", "HSETEX h PXAT 1 FIELDS 1 f v": ":1",
            "HPEXPIREAT h 1 FIELDS 1 f": "[:1]", "HGET h f": "v", "DBSIZE": ":2",
        ])
        try same(
            values(of: .importState, in: state), [join([1, 1], bytes(2), bytes(7), bytes(1), bytes("here"))], "the stored import")
        try reload()
        try open(leader).check([
            "GET k": "v", "KV.IMPORT STATUS": "[state active generation :2 position here]", "KV.IMPORT END 7 2": "+OK",
            "GET k": "nil", "DBSIZE": ":0",
        ])
    }
}
