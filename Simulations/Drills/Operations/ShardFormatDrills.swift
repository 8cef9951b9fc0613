import Base
import Database

@testable import Simulator

/// The stored and wire formats of a sharded cluster, in the notation of `Spelled`.
final class ShardFormatDrills: StoredDataDrill, DrillSuite {
    static var exercises: [Exercise] {
        [exercise("systemKeys", systemKeys), exercise("wire", wireFormats), exercise("slots", slots)]
    }

    private func verify(_ layouts: String..., rejects: [String] = [], _ accepts: (String) -> Bool) throws(Violation) {
        for text in rejects { try require(!accepts(text), "\(text) is accepted") }
        for (valid, invalid) in layouts.map(Spelled.variants) {
            try require(accepts(valid), "\(valid) is rejected")
            for text in invalid { try require(!accepts(text), "\(text) is accepted") }
        }
    }

    /// Whether a state loads with these keys, each of which is its kind, name and value.
    private func loads(_ keys: String, in state: StateMachine) -> Bool {
        var undo: [(kind: SystemKeyKind, name: [UInt8], value: [UInt8]?)] = []
        func set(_ kind: SystemKeyKind, _ name: [UInt8], _ value: [UInt8]?) {
            name.withView { name in
                state.execution.removeSystemKey(kind, name)
                value?.withView { state.execution.setSystemKey(kind, name, $0) }
            }
        }
        for words in Spelled.split(keys, at: "|").map({ Spelled.split($0, at: " ") }) {
            guard let kind = UInt8(words[0]).flatMap(SystemKeyKind.init), case let name = Spelled.bytes(words[1]) else {
                return false
            }
            undo.append((kind, name, name.withView { state.execution.systemValue(kind, $0)?.array }))
            set(kind, name, Spelled.bytes(words[2]))
        }
        defer { for key in undo { set(key.kind, key.name, key.value) } }
        return (try? state.readBack()) != nil
    }

    /// A shard's system keys load only if each field is in range and agrees with the slot map, and never in an unsharded cluster.
    func systemKeys() throws(Violation) {
        let (shard, blank): (ShardReplay, ShardReplay) = (ShardReplay(), ShardReplay(shard: 0, of: 1))
        let (top, zeros): (String, String) = ("8:\(Spelled.limit - 1)!\(Spelled.limit)", String(repeating: "8:0,", count: 10))
        let (arrival, members): (String, String) = ("8:1,8:1,v:1,2:0,2:1,", "8:7,8:0,4:20001,v:0")
        let numbers: String = "\(top),8:\((1 << 48) - 1)!\(1 << 48),8:0,8:0,8:0,8:0,8:3600000!3600001,8:0,8:0,\(top)"
        let item: String = "1:\(CommandBatch.ItemKind.internalCommand.rawValue << 4),v:0,v:1,v:1,x"
        try verify(
            "21  1:1!0!2,1:1!3,1:3!251,8:7!0,\(top),\(top)", "21  1:2!1!3,1:1!2,1:3,8:7,8:0,8:0,\(top),1:3!4,1:0,1:2,v:1,4:0",
            "21 1:2!0 1:2,\(members)", "22 1:2!1!3,7:0,1:1!2 \(item)",
            "22 1:2,8:0 7:0,1:1!0!2|22 1:2,7:0,1:2!1 \(item)|22 1:2,7:0,1:3!4 \(item)",
            "27  1:1!5!9,1:1!0,1:2!1!3,1:16!17,1:4!5,\(numbers),v:1!0,2:5462!5461,2:5470,v:0!1",
            "27  1:1,1:1,1:2,1:17!18,1:4,\(zeros)v:1,2:5462,2:5470,v:0",
            "27  1:5!4,1:0!1,3:2,\(zeros)v:2,2:0,2:1,2:10923!10922!1,2:16384,v:0",
            "27  1:8,1:0,3:9,\(zeros)v:2,2:0,2:1,2:2!1,2:3,v:0",
            "27 arrivals \(String(repeating: arrival, count: 16))", "28 1:16!17 ", "29 x:20!19!21 ",
            rejects: [
                "21  ", "21 2:2 1:2,\(members)", "21 1:1 1:1,8:7,8:0,4:10001,v:0", "21 1:2 x", "22 1:2,8:0 7:0", "22 1:2,7:0 8:0",
                "22 1:2,7:0,1:1 \(item),x", "22 1:2,7:0,1:1 1:0,v:0,v:1,v:1,x", "27 x 5:0,\(zeros)v:1,2:0,2:1,v:0",
                "27  5:0,\(zeros)v:0,v:0",
                "27 arrivals \(String(repeating: arrival, count: 17))", "27 arrivals \(arrival)x", "28  ", "28 1:0 x",
                "29 x:20 x",
            ]
        ) { loads($0, in: shard.state) }
        blank.apply("#96 8:5")
        try verify("13  m", rejects: ["21 1:2 1:2,\(members)", "22 1:2,8:0 8:0", "27 arrivals ", "28 1:0 ", "29 x:20 "]) {
            loads($0, in: blank.state)
        }
    }

    /// What a node gets from another shard is accepted up to each limit, and rejected beyond it.
    func wireFormats() throws(Violation) {
        try verify(
            "1:250!251!249,v:2!0!1!3,2:0!1,1:0,v:0,2:16383!16384!0,1:249,v:\(Spelled.limit - 1)!\(Spelled.limit)",
            rejects: ["1:1,v:0", "1:1,v:1,4:0,x"]
        ) { Spelled.bytes($0).withView { SlotMap($0) != nil } }
        let full: String = (1...32).reduce("1:0,8:1,8:0") { "\($0),4:\($1),v:0" }
        try verify(
            "1:1!0,8:1!0,8:0,4:10001!10000,v:0,4:19998!19999!10001!20001,v:512,x:512!511!513", full,
            rejects: ["1:0,8:1,8:0", "\(full),4:33,v:0", "1:0,8:1,8:0,4:1,v:513,x:513"]
        ) { Spelled.bytes($0).withView { ShardMembers($0) != nil } }
        try verify("1:5!0!11,4:16!15!17,8:1!2,8:16,x:16", "1:7,4:0,8:9,8:15!16") {
            Spelled.bytes($0).withView { bytes in
                var reader: ByteReader = ByteReader(bytes)
                return FeedRecord(&reader) != nil
            }
        }
        let (multi, fragment): (UInt8, UInt8) = (
            CommandBatch.ItemKind.transaction.rawValue << 4, CommandBatch.ItemKind.fragment.rawValue << 4
        )
        try verify("1:0,v:0,1:0!\(multi)!\(fragment),v:1,v:1,v:1,x", "1:0,v:1,e,1:\(multi),v:1,v:1,v:1,x") {
            Spelled.bytes($0).withView { Bounce($0) != nil }
        }
        try verify("\((17 << 48) - 1)!\(17 << 48)") { UInt64($0).flatMap(KeyCursor.init(number:))?.number == UInt64($0) }
        try verify("1!0!9999!10000!20001", "19998") { SlotMap(shardCount: 2).admits(NodeID(UInt32($0) ?? 0)) }
    }

    /// Slot lists are normalized, and a shard learns only newer owners, of slots that it neither has nor would get.
    func slots() throws(Violation) {
        let terminal: Terminal = try open(leader)
        for text in ["1-2-3", "2-1", "16384", "1,", "1-", "-1", "x"] {
            try terminal.check(["KV.SHARD MOVE \(text) 1": "-ERR slots are…"])
        }
        try require(SlotSet(text: "16383,3-9,4-5,10,0-1,12-12")?.description, equals: "0-1,3-10,12,16383", "a slot list")
        let map: String = Spelled.map(4, [0, 2, 0], [1, 2, 2], [2, 1, 2], [3, 3, 2], [5_461, 2, 2], [16_383, 0, 1])
        let shard: ShardReplay = ShardReplay()
        try shard.check([
            "<2 slots 0 \(map)": "", "slots": "0,2-5460,16383|5462-10922|1,5461,10923-16382", "<2 slots 0 \(map)": "ignored",
            "<2 slots 0 \(Spelled.thirds)": "ignored",
        ])
        for (slots, routes) in [([], "1:3,v:1,4:0"), ([6_000, 1, 5_461], Spelled.map(3, [0, 2, 0], [6_000, 1, 0]))] {
            try require(shard.state.shard?.record.slots.routes(for: slots).encoded, equals: Spelled.bytes(routes), "the routes")
        }
    }
}
