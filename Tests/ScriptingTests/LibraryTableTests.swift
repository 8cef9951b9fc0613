import Testing

@testable import Database
@testable import DatabaseTestSupport
@testable import TestSupport

/// Finding functions by name while libraries are added, replaced and removed.
@Suite struct LibraryTableTests {
    private let machine: LogDriver = LogDriver()

    /// Each function returns the library's name.
    @discardableResult private func load(_ name: String, _ functions: String..., into other: LogDriver? = nil) -> String {
        let lines: [String] = functions.map { "redis.register_function('\($0)', function() return '\(name)' end)" }
        return (other ?? machine).call(["FUNCTION", "LOAD", "REPLACE", (["#!lua name=\(name)"] + lines).joined(separator: "\n")])
    }

    private func owners(_ functions: String...) -> [Substring] {
        functions.map { machine.call("FCALL \($0) 0").split(separator: "\r\n").last ?? "" }
    }

    @Test func aNameBelongsToOneLibrary() {
        load("a", "f", "g")
        expectEqual(load("b", "F"), "-ERR Function F already exists\r\n")
        expectEqual(owners("g", "F"), ["a", "a"])
        load("a", "g")
        expectEqual(owners("f"), ["-ERR Function not found"])
        load("b", "F")
        expectEqual(owners("f", "g"), ["b", "a"])
        expectEqual(machine.call("FUNCTION DELETE a"), "+OK\r\n")
        expectEqual(owners("g"), ["-ERR Function not found"])
        #expect(machine.call("FUNCTION STATS").hasSuffix("libraries_count\r\n:1\r\n$15\r\nfunctions_count\r\n:1\r\n"))
    }

    @Test func restoredLibrariesMaySwapNames() {
        let other: LogDriver = LogDriver()
        load("a", "g", into: other)
        load("b", "f", into: other)
        let dump: [UInt8] = other.call(bytes: ["FUNCTION", "DUMP"].map { Array($0.utf8) })
        let payload: [UInt8] = Array(dump.drop { $0 != 0x0A }.dropFirst().dropLast(2))
        load("a", "f")
        load("b", "g")
        _ = machine.call(bytes: [Array("FUNCTION".utf8), Array("RESTORE".utf8), payload, Array("REPLACE".utf8)])
        expectEqual(owners("f", "g"), ["b", "a"])
    }

    @Test func aLoadIsChargedOnlyForItsOwnFunctions() {
        func work(_ number: Int) -> Int {
            machine.scriptSlice = 1 << 40
            load("l\(number)", "f\(number)")
            return machine.scriptSlice - machine.machine.execution.scripting.slice
        }
        let charges: [Int] = (100..<200).map(work)
        #expect(charges[1] > 0 && charges[1] == charges[99])
    }
}
