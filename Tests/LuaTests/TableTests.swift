import Testing

@testable import Lua
@testable import TestSupport

@Suite struct TableTests {
    @Test func aTableKeepsWhatIsSet() throws {
        let engine = Engine()
        let table = engine.heap.makeTable()
        for key in stride(from: 300, to: 0, by: -3) { try table.set(key, Value(key * 2), engine.heap) }
        for key in 1...300 { try table.set(engine.heap.makeString("k\(key)"), Value(key), engine.heap) }
        for key in 1...300 { try table.set(key, Value(key), engine.heap) }
        for key in 1...300 {
            expectEqual(table.get(key).number, Double(key))
            expectEqual(table.get(engine.heap.makeString("k\(key)"), engine.heap).number, Double(key))
        }
        expectEqual(table.length, 300)
        var place = 0
        var seen = 0
        while table.next(&place) != nil { seen += 1 }
        expectEqual(seen, 600)
    }

    @Test func nativeFunctionsReadAndPush() throws {
        let engine = Engine()
        let double = engine.makeFunction { call throws(Failure) in call.push(try call.number(0) * 2) }
        try expectEqual(engine.call(double, [Value(21)]).first?.number, 42)
        #expect(throws: Failure.self) { try engine.call(double, [.nil]) }
    }
}
