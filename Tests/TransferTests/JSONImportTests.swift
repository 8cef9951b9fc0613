import Base
import Client
import Testing

@testable import DatabaseTestSupport
@testable import TestSupport
@testable import Transfer

private func payload(_ text: String) -> [UInt8] { Documents.payload(Array(text.utf8)) }

extension JSONComparison {
    fileprivate var kind: String { String("\(self)".prefix { $0 != "(" }) }
}

@Suite struct JSONComparisonTests {
    @Test(arguments: [
        (#"{"a":[1,0.5],"b":null}"#, #"{"b":null,"a":[1.0,0.50]}"#, "equal"),
        (#"{"t":114.13428061603929}"#, #"{"t":114.13428061603928}"#, "rounded"),
        ("1.0", "1.0000000000000007", "rounded"), ("1.0", "1.0000000000000009", "different"),
        ("[114.13428061603929,1]", "[114.13428061603928,2]", "different"), ("9007199254740993", "9007199254740992", "different"),
        ("9007199254740993", "9007199254740992.0", "different"), ("5e-324", "-5e-324", "different"),
        (#"{"a":1}"#, #"{"b":1}"#, "different"), (#"{"a":1}"#, #"{"a":1,"b":1}"#, "different"),
        ("1.2345678901234568e23", "123456789012345678901234", "different"),
    ])
    func documentsAreEqualRoundedOrDifferent(source: String, copy: String, expected: String) {
        expectEqual(JSONComparison(source: payload(source), copy: payload(copy))?.kind, expected)
    }

    @Test(arguments: [
        ("[18446744073709551615,-9223372036854775808,-0,1.50,1E2,1799080499.1234567,0.100000000000000000000,5e-324]", "equal"),
        (#"{"123456789012345678901234":"\"123456789012345678901234\\"}"#, "equal"),
        ("6.4000000000000004", "rounded"), ("-1.00000000000000006e-01", "rounded"), ("6.4000000000000001", "shortened"),
        ("18446744073709551616", "shortened"), ("-9223372036854775809", "shortened"), ("100000000000000000000", "shortened"),
        ("0.1234567890123456789", "shortened"), ("9007199254740993.0", "shortened"), ("1e-400", "shortened"),
        (#"["\\",6.4000000000000004,123456789012345678901234,1]"#, "shortened"),
    ])
    func numbersThatCoracleCannotKeepAreFound(text: String, expected: String) {
        expectEqual(JSONComparison(storing: payload(text)).kind, expected)
    }

    @Test func halfFloatsThatRedisPrintsShorterAreReported() {
        func stored(_ halves: [UInt8]) -> JSONComparison {
            JSONComparison(
                storing: Documents.payload([0xD8, 84, 0x40 + UInt8(halves.count)] + halves, id: 0x45E2_5238_DF91_2C04))
        }
        expectEqual(stored([0x00, 0x38]), .equal)
        expectEqual(stored([0x00, 0x38, 0x66, 0x2E]), .shortened(.init(before: "0.1", after: "0.0999755859375")))
    }

    @Test func changedIntegersAreNamedFirst() {
        let numbers = ChangedNumbers()
        func note(_ key: String, _ text: String) {
            numbers.note(JSONComparison(storing: payload(text)), key: Array(key.utf8), database: 0)
        }
        for number in 0..<300 { note("event\(number)", "1799080499.123456789012") }
        for key in ["account", "event1", "account"] { note(key, "[1799080499.123456789012,250000000000000000000001]") }
        expectEqual(
            numbers.lines.prefix(3),
            [
                "numbers lost digits in 301 JSON documents:", #"  "account": 250000000000000000000001 -> 2.5e23"#,
                #"  "event1": 250000000000000000000001 -> 2.5e23"#,
            ])
        expectEqual(numbers.lines.dropFirst(3).prefix(2).map { $0.prefix(10) }, [#"  "event0""#, #"  "event2""#])
        expectEqual(numbers.lines.last, "  and 291 more")
    }

    @Test func eachDocumentCountsOnceAndOnlyShortenedNumbersNeedConsent() throws {
        let numbers = ChangedNumbers()
        numbers.note(JSONComparison(storing: payload("6.4000000000000004")), key: Array("sum".utf8), database: 2)
        try numbers.requireConsent()
        for key: UInt8 in [65, 65] + Array(65..<77) {
            numbers.note(JSONComparison(storing: payload("250000000000000000001")), key: [key], database: 0)
        }
        #expect(throws: Failure.self) { try numbers.requireConsent() }
        expectEqual(
            numbers.lines.prefix(2), ["numbers lost digits in 12 JSON documents:", #"  "A": 250000000000000000001 -> 2.5e20"#])
        expectEqual(
            numbers.lines.suffix(3),
            [
                "  and 2 more", "floats differ in the last digit in 1 JSON document:",
                #"  "sum" in database 2: 6.4000000000000004 -> 6.4"#,
            ])
    }
}

@Suite struct ImportPlanTests {
    private func plan(_ change: (inout ImportPlan.Sample) -> Void) -> [String] {
        var sample = ImportPlan.Sample()
        sample.types = ["string": 1, "ReJSON-RL": 1]
        sample.add(write: "json.set", isOfModule: true)
        sample.add(write: "migrate", isOfModule: false)
        sample.add(document: payload("6.4000000000000004"), key: [65])
        change(&sample)
        let plan = ImportPlan(ImportMethods(), sample)
        return [plan.command] + plan.problems.map(\.name)
    }

    @Test func theCommandHasWhatTheDataNeeds() {
        let (plain, skipping, scan) = (
            "kvctl import --follow", "kvctl import --follow --skip-unsupported", "kvctl import --follow --scan"
        )
        expectEqual(plan { _ in }, [plain])
        expectEqual(plan { $0.indexes = RecordedIndexes.fromInfo }, [skipping, "o"])
        expectEqual(plan { $0.indexes = RecordedIndexes.fromInfo.dropLast() }, [plain])
        expectEqual(plan { $0.add(write: "ft.create", isOfModule: true) }, [plain])
        expectEqual(plan { $0.add(write: "ft.synupdate", isOfModule: true) }, [skipping])
        expectEqual(plan { $0.types["TSDB-TYPE"] = 1 }, [skipping, "TSDB-TYPE"])
        expectEqual(plan { $0.add(write: "cf.add", isOfModule: true) }, [skipping])
        expectEqual(plan { $0.add(write: "bf.add", isOfModule: true) }, [plain])
        expectEqual(plan { $0.types["MBbloom--"] = 1 }, [plain])
        expectEqual(plan { $0.add(write: "graph.query", isOfModule: true) }, [scan, "module"])
        expectEqual(plan { $0.types["pathhash"] = 1 }, [scan, "type", "pathhash"])
        expectEqual(plan { $0.add(document: payload("1e-400"), key: [66]) }, [plain + " --allow-shortened-numbers", "numbers"])
        let scanned = plan {
            $0.add(write: "graph.query", isOfModule: true)
            $0.indexes = RecordedIndexes.fromInfo.dropLast()
        }
        expectEqual(scanned, [scan + " --allow-missing-aliases", "module", "aliases"])
        let deep = String(repeating: "[", count: 129) + String(repeating: "]", count: 129)
        expectEqual(plan { $0.add(document: payload(deep), key: [66]) }, [plain, "documents"])
    }
}
