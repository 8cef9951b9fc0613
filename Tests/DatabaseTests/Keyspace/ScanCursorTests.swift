import Base
import Testing

@testable import Database
@testable import DatabaseTestSupport
@testable import TestSupport

/// From cluster version 5, cursors have at most 14 digits.
@Suite struct ScanCursorTests {
    static let commands: [String] = ["SCAN", "HSCAN h", "SSCAN s", "ZSCAN z"]

    /// 600 keys, of which three are collections of 600 members.
    private func filled(version: ClusterVersion) -> LogDriver {
        let machine = LogDriver(version: version)
        let script: String = """
            for i = 1, 600 do
                if i > 3 then redis.call('set', 'm' .. i, 1) end
                redis.call('hset', 'h', 'm' .. i, 1) redis.call('sadd', 's', 'm' .. i) redis.call('zadd', 'z', 1, 'm' .. i)
            end
            """
        machine.call(["EVAL", script, "0"])
        return machine
    }

    private func page(_ machine: LogDriver, _ command: String, _ cursor: String) -> (cursor: String, members: [Substring]) {
        let lines: [Substring] = machine.call("\(command) \(cursor) COUNT 20").split(separator: "\r\n")
        return (String(lines[2]), lines.dropFirst(4).filter { $0.first?.isLetter == true })
    }

    @Test(arguments: commands) func cursorsSurviveLuaNumbers(command: String) {
        let script: String = """
            local cursor, seen = 0, 0
            repeat
                local words = {unpack(ARGV)}
                words[#words + 1] = tostring(cjson.decode(cjson.encode(cursor)))
                local page = redis.call(unpack(words))
                cursor, seen = tonumber(page[1]), seen + #page[2]
            until cursor == 0
            return seen
            """
        let words: [String] = ["EVAL", script, "0"] + command.split(separator: " ").map(String.init)
        #expect(filled(version: .fourth).call(words).contains("invalid cursor"))
        expectEqual(filled(version: .fifth).call(words), ["SCAN", "SSCAN s"].contains(command) ? ":600\r\n" : ":1200\r\n")
    }

    /// The version is raised at a cursor of 14 digits, or of 15.
    @Test(arguments: commands, [3, 20]) func aScanContinuesAcrossTheUpgrade(command: String, pagesBefore: Int) {
        let machine = filled(version: .fourth)
        var (cursor, pages): (String, Int) = ("0", 0)
        var seen: [Substring] = []
        repeat {
            if pages == pagesBefore {
                expectEqual(cursor.count, pagesBefore == 3 ? 14 : 15)
                machine.machine.raiseVersion(to: 5)
            }
            let next = page(machine, command, cursor)
            (cursor, pages) = (next.cursor, pages + 1)
            seen += next.members
            #expect(pages <= pagesBefore || cursor.count <= 14)
        } while cursor != "0" && pages < 100
        #expect(seen.count == 600 && Set(seen).count == 600)
    }

    @Test func membersBetweenTwoAlignedPositionsShareAPage() throws {
        let machine = LogDriver()
        let keyspace: Keyspace = machine.machine.execution.keyspace
        // Finds two names whose hashes differ only below the alignment.
        var names: [UInt64: String] = [:]
        var pair: [String] = []
        for number in 0..<200_000 where pair.isEmpty {
            let name: String = "m\(number)"
            let place: UInt64 = Array(name.utf8).withView { Keyspace.position(keyspace.hashOf($0)) } >> ScanCursor.stepBits
            if let other = names.updateValue(name, forKey: place) { pair = [other, name] }
        }
        try #require(pair.count == 2)
        machine.call("KV.SET-PARAMETER set-max-listpack-entries 0")
        for name in pair { machine.call(["SET", name, "v"]) }
        func firstPage(_ command: String) -> Set<String> {
            Set(machine.call("\(command) 0 COUNT 1").split(separator: "\r\n").filter { $0.first == "m" }.map(String.init))
        }
        expectEqual(firstPage("SCAN"), Set(pair))
        machine.call(["SADD", "s"] + pair)
        #expect(machine.call("OBJECT ENCODING s").contains("hashtable") && firstPage("SSCAN s") == Set(pair))
    }
}
