import Base
import Commands
import RESP
import Testing

@testable import Database
@testable import DatabaseTestSupport
@testable import TestSupport

/// A state loads only if all its system keys follow their documented formats. Each field is tried at its bound and beyond it.
@Suite struct SystemKeyFormatTests {
    private struct Key {
        var kind: SystemKeyKind
        var name: Wire
        var value: Wire
        var expires: Bool = false
    }

    /// The change count of every state here, which no sequence number may exceed.
    private let changes: UInt64 = 9
    private let empty: Wire = Wire()
    private let client: Wire = Wire().byte(0, 0, 0, 1).bigEndian(1).bigEndian(7)

    private func loaded(_ keys: [Key]) -> StateMachine? {
        let machine: StateMachine = StateMachine(seed: 1)
        for key in [Key](repeating: keys[0], count: Int(changes) - keys.count) + keys {
            key.name.bytes.withView { name in
                key.value.bytes.withView { machine.execution.setSystemKey(key.kind, name, $0, expiryTime: key.expires ? 5 : nil) }
            }
        }
        return try? EncodedState.load(EncodedState.bytes(of: machine)).get()
    }

    /// Checks variants of one key. `mayExpire` is whether the opposite of `key.expires` is valid too.
    private func vary(
        _ key: Key, names: [Wire] = [], badNames: [Wire] = [], values: [Wire] = [], badValues: [Wire] = [],
        mayExpire: Bool = false,
        sourceLocation: SourceLocation = #_sourceLocation
    ) {
        func expect(_ isValid: Bool, name: Wire? = nil, value: Wire? = nil, flipsExpiry: Bool = false) {
            let variant = Key(
                kind: key.kind, name: name ?? key.name, value: value ?? key.value, expires: key.expires != flipsExpiry)
            let comment: Comment = "\(variant.name.bytes.prefix(40)) = \(variant.value.bytes.prefix(70)), \(variant.expires)"
            expectEqual(loaded([variant]) != nil, isValid, comment, sourceLocation: sourceLocation)
        }
        expect(true)
        expect(mayExpire, flipsExpiry: true)
        for name in names { expect(true, name: name) }
        for name in badNames { expect(false, name: name) }
        for value in values { expect(true, value: value) }
        for value in badValues { expect(false, value: value) }
    }

    private func number(_ value: UInt64) -> Wire { Wire().bigEndian(value) }
    private var badSequences: [Wire] { [number(changes + 1), number(1).dropLast(), number(1).byte(0)] }
    private var badNodes: [Wire] { [number(1 << 32), number(1).dropLast(), number(1).byte(0)] }

    @Test func blockedCommands() {
        func head(database: UInt8 = 15, type: UInt8 = 1, flags: UInt8 = 0, first: UInt64 = 1, keys: UInt64 = 1) -> Wire {
            client.u64(1).byte(database, 2, type, flags).number(first, keys)
        }
        func once(idBytes: Int) -> Wire { head(flags: 6).number(3).u64(1, 2).number(UInt64(idBytes)).filled(idBytes) }
        let (command, key) = (
            Wire().words("blpop q 0"), Key(kind: .waiter, name: number(changes), value: head().words("blpop q 0"))
        )
        vary(
            key, badNames: badSequences,
            values: [head(keys: 2), head(flags: 4).number(3), once(idBytes: 1), once(idBytes: 128)].map { $0.raw(command) },
            badValues: [
                head(database: 16), head(type: 6), head(keys: 0), head(keys: 3), head(first: 3), head(first: .max),
                head(keys: .max),
                once(idBytes: 0), once(idBytes: 129),
            ].map { $0.raw(command) } + [key.value.byte(0), head().words("lpop q"), head().words("blpop q"), head().number(0)]
                + once(idBytes: 1).raw(command).truncations, mayExpire: true)
        #expect(loaded([key, Key(kind: .waiter, name: number(1), value: key.value)]) == nil, "a client blocks only once")
    }

    @Test func pendingDeliveriesAndAbsentNodes() {
        let head: Wire = client.u64(1)
        let value: Wire = head.byte(15, 2).words("lpush q a").words("zadd z nx 1 a")
        vary(
            Key(kind: .pendingDelivery, name: number(changes), value: value), badNames: badSequences, values: [head.byte(0, 0)],
            badValues: [head.byte(16, 0), value.byte(0), head.byte(0, 1).words("del q"), head.byte(0, 1).words("lpush q")]
                + value.truncations)
        vary(Key(kind: .absentNode, name: number(0xFFFF_FFFF), value: empty), badNames: badNodes, badValues: [empty.byte(0)])
    }

    @Test func clientOrdersAndThePause() {
        func order(number: UInt64 = 17, kills: UInt64 = 1, time: UInt64 = 5) -> Wire {
            empty.u64(number, kills, 7).u32(1).u64(time)
        }
        let kill: Wire = order().byte(1).words("user u")
        vary(
            Key(kind: .clientOrder, name: empty.byte(1), value: kill), badNames: [empty.byte(17), empty.byte(1, 0)],
            values: [order().byte(3), order().byte(2).u64(9_223_372_036_854).byte(1)],
            badValues: [
                order().byte(4), order(kills: 18).byte(3), order(number: 18).byte(3), order(time: .max).byte(3), kill.byte(0),
                order().byte(2).u64(9_223_372_036_855).byte(1), order().byte(2).u64(1).byte(2),
            ] + kill.truncations, mayExpire: true)
        vary(
            Key(kind: .clientOrder, name: empty, value: empty.byte(1), expires: true), values: [empty.byte(0)],
            badValues: [empty, empty.byte(2), empty.byte(0, 0)], mayExpire: true)
    }

    @Test func watches() {
        let key = Key(kind: .watch, name: client.byte(15).raw("k"), value: empty.byte(1).u64(.max))
        vary(
            key, names: [client, client.byte(0)], badNames: [client.dropLast(), client.byte(16)], values: [empty.byte(0).u64(0)],
            badValues: [empty.byte(2).u64(0), empty.byte(1).u64(.max - 1), key.value.dropLast(), key.value.byte(0)])
        #expect(loaded([key, Key(kind: .watch, name: client, value: empty.raw("!"))]) == nil, "a watch is intact or broken")
    }

    @Test func subscriptionsAndTheirPositions() {
        vary(
            Key(kind: .subscription, name: empty.byte(1).raw(client).raw("c"), value: empty), names: [empty.byte(3).raw(client)],
            badNames: [empty, empty.byte(0).raw(client), empty.byte(4).raw(client), empty.byte(1).raw(client).dropLast()],
            values: [empty.u64(3), empty.u64(3, 4), empty.u64(255, 256)],
            badValues: [empty.u64(3, 3), empty.u64(4, 3), empty.u64(256, 255), empty.u64(3, 4).byte(0)]
                + [1, 7, 9, 15].map(empty.filled))
        vary(
            Key(kind: .subscriberName, name: client, value: empty.filled(256)), badNames: [client.dropLast(), client.byte(0)],
            values: [empty.filled(1)], badValues: [empty, empty.filled(257)])
        let departure: Wire = empty.byte(2, 2, 0).raw("me")
        vary(
            Key(kind: .departure, name: departure.raw("c"), value: empty.u64(1), expires: true), names: [departure],
            badNames: departure.truncations + [empty.byte(4, 0, 0)], badValues: [7, 9].map(empty.filled))
        vary(
            Key(kind: .deliveryProgress, name: number(2), value: empty.u64(.max, .max, 0)), badNames: badNodes,
            values: [empty.u64(1, 1, 255)], badValues: [empty.u64(1, 1, .max), empty.filled(23), empty.filled(25)])
    }

    @Test func history() {
        func message(form: UInt8 = 1, kind: UInt8 = 1, time: UInt64 = 0, offset: UInt64 = 1, channel: String = "c") -> Wire {
            empty.byte(form, kind).u64(time, offset, 0).u32(1).raw(channel)
        }
        vary(
            Key(kind: .history, name: number(5), value: message().raw("m")), names: [number(1), number(changes)],
            badNames: badSequences,
            values: [message(form: 2), message(form: 3), message(kind: 3), message(offset: 5)],
            badValues: [
                message(form: 0), message(form: 4), message(form: 3).raw("m"), message(kind: 2), message(time: .max),
                message(offset: 0),
                message(offset: 6),
            ] + message().truncations)
        vary(
            Key(kind: .history, name: number(0), value: empty.u64(changes)),
            badValues: [empty.u64(changes + 1), empty.u64(0).dropLast(), empty.u64(0).byte(0)])
        let rows: [([Wire], Bool)] = [
            ([message(offset: 2), message(offset: 3), message(offset: 4)], true), ([message(), message(offset: 3)], false),
            ([message(), message()], false), ([message(offset: 2), message()], false), ([message(), message(kind: 3)], true),
            ([message(), message(channel: "d")], true), ([message(form: 3), message(offset: 2)], false),
        ]
        for (messages, isValid) in rows {
            let keys: [Key] = messages.enumerated().map { Key(kind: .history, name: number(UInt64($0 + 3)), value: $1) }
            expectEqual(loaded(keys) != nil, isValid, "\(messages)")
        }
    }

    @Test(arguments: [SystemKeyKind.onceReply, .userOnceReply]) func onceReplies(kind: SystemKeyKind) {
        func reply(_ form: UInt8, sequence: UInt64 = 9) -> Wire { empty.u64(.max, .max, sequence).byte(form) }
        let user: Wire = kind == .onceReply ? empty : empty.u64(1)
        let key = Key(kind: kind, name: user.filled(1), value: reply(2).raw("+OK\r\n"), expires: true)
        vary(
            key, names: [user.filled(128)], badNames: [empty, user, user.filled(129)],
            values: [reply(3).raw("_\r\n:1\r\n"), reply(4).u64(1), reply(5), reply(6).raw(":1\r\n")],
            badValues: [
                reply(1), reply(7), reply(5).dropLast(), reply(5, sequence: 10), reply(4).filled(7), reply(4).filled(9),
                key.value.dropLast(), key.value.raw(":"), reply(2).raw("*2\r\n:1\r\n"),
            ])
        let other = Key(kind: kind, name: user.filled(2), value: reply(5, sequence: 8), expires: true)
        #expect(loaded([key, other]) != nil)
        if kind == .userOnceReply {
            #expect(loaded([key, Key(kind: kind, name: other.name, value: reply(5), expires: true)]) == nil)
        }
    }

    @Test func compactIDs() {
        let id: Wire = empty.u64(5, .max, .max)
        vary(
            Key(kind: .onceIDPage, name: empty.u64(1, 6), value: id, expires: true), names: [empty.u64(1, 5)],
            badNames: [empty.u64(1, 4), empty.filled(15), empty.filled(17)], values: [id.u64(5, 0, 0), id.u64(6, 0, 0)],
            badValues: [empty, id.dropLast(), id.byte(0), id.u64(4, 0, 0), id.u64(7, 0, 0)])
        vary(
            Key(kind: .onceLoss, name: empty.bigEndian(0), value: empty, expires: true), names: [empty.bigEndian(1)],
            badNames: [empty, empty.bigEndian(2)], badValues: [empty.byte(0)])
        func parts(_ count: Int) -> Wire { (0..<count).reduce(empty) { wire, _ in wire.u64(5, 6) } }
        vary(
            Key(kind: .onceLoan, name: empty, value: empty.u64(5, 6), expires: true), names: [], badNames: [empty.byte(0)],
            values: [empty, parts(16)], badValues: [empty.u64(5), empty.u64(5, .max), parts(17)])
    }

    @Test func changeStreams() {
        func rule(name: Wire = Wire().byte(2, 15).raw("s"), flag: UInt8 = 1, prefixes: String = "a b") -> Wire {
            name.number(9).byte(flag).words(prefixes).words("set")
        }
        vary(
            Key(kind: .changeRule, name: empty.byte(15).raw("s"), value: rule()), badNames: [empty, empty.byte(0).raw("s")],
            values: [rule(flag: 0)], badValues: [rule(flag: 2), rule(prefixes: ""), rule().byte(0)] + rule().truncations)
        expectEqual(loaded([Key(kind: .changeRule, name: empty.byte(16), value: rule(name: empty.byte(1, 16)))]) == nil, true)
        // Only a shard has queues.
        let queue = empty.byte(1, 0).number(0, 1, 1, 1, 0).byte(0, 0).number(1).byte(1, 1)
        expectEqual(loaded([Key(kind: .changeQueue, name: number(0).byte(0), value: queue)]) == nil, true)
    }

    @Test func scripts() {
        vary(
            Key(kind: .script, name: empty.raw("s").filled(20), value: empty.byte(1).u64(changes)), names: [empty.raw("fa")],
            badNames: [empty, empty.raw("s"), empty.raw("f"), empty.raw("xa")], values: [empty.byte(0).u64(1).raw("return 1")],
            badValues: [empty.byte(2).u64(1), empty.byte(0).u64(changes + 1), empty.byte(0).u64(1).dropLast()])
        vary(
            Key(kind: .script, name: empty.raw("u").filled(20), value: empty.u64(changes)),
            badValues: [empty.u64(changes + 1), empty.u64(1).dropLast(), empty.u64(1).byte(0)])
    }

    @Test func users() {
        func user(_ name: String, _ id: UInt64) -> Key {
            Key(kind: .user, name: empty.raw(name), value: empty.u64(id).words("on"))
        }
        let standard: Key = user("default", 0)
        vary(
            standard, badNames: [empty.raw("other")],
            badValues: [empty.u64(1).words("on"), empty.u64(0).words("on x"), empty.u64(0).number(0)] + standard.value.truncations
        )
        expectEqual(loaded([standard, user("a", changes), user("b", 1)])?.users.count, 3)
        for others in [[user("a", changes + 1)], [user("a", 1), user("b", 1)], [user("a b", 1)], [user("", 1)]] {
            #expect(loaded([standard] + others) == nil)
        }
        #expect(loaded([user("a", 1)]) == nil, "the default user is missing")
    }

    @Test func singleKeys() {
        func list(_ count: Int) -> Wire { empty.raw(String(repeating: "a ", count: count)) }
        vary(
            Key(kind: .volatileChannels, name: empty, value: list(64)), badNames: [empty.filled(1)], values: [empty.filled(4096)],
            badValues: [list(65), empty.filled(4097)])
        vary(
            Key(kind: .sentinelNames, name: empty, value: list(16)), badNames: [empty.filled(1)],
            values: [empty.filled(1024), empty.raw("!~")],
            badValues: [list(17), empty.filled(1025), empty, empty.raw(" "), empty.byte(0x1F), empty.byte(0x7F)])
        let importing: Wire = empty.byte(1, 2).u64(0x0102, 0x0304, 0x0506)
        vary(
            Key(kind: .importState, name: empty, value: importing), badNames: [empty.filled(1)],
            values: [importing.filled(65_536), empty.byte(2, 1).filled(40)],
            badValues: [importing.dropLast(), importing.filled(65_537), empty.byte(2, 1).filled(24), empty.byte(1, 3).filled(24)])
        let state: ImportState? = loaded([Key(kind: .importState, name: empty, value: importing.raw("at"))])?.execution
            .importState
        #expect(state?.phase == .failed && state?.note.text == "at")
        expectEqual([state?.generation, state?.importer, state?.batch], [0x0102, 0x0304, 0x0506])
    }
}
