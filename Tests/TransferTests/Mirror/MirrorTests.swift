import Base
import Database
import Testing
import Transfer

@testable import DatabaseTestSupport
@testable import TestSupport

/// The parts of `kvctl export --follow` that need no server. test_rollback.py tests the rest.
@Suite struct MirrorTests {
    private func key(_ type: RDBType, expiryTime: Int64? = nil, _ body: (RDBWriter) -> Void) -> DumpedKey {
        let buffer = ByteBuffer()
        buffer.append(byte: type.byte)
        body(RDBWriter(buffer))
        DumpPayload.appendFooter(to: buffer, version: RDBFormat.versionWithFieldExpiries)
        return DumpedKey(payload: buffer.view.array, expiryTime: expiryTime)
    }

    private func key(_ type: RDBType, _ elements: String..., expiryTime: Int64? = nil) -> DumpedKey {
        key(type, expiryTime: expiryTime) { writer in
            writer.length(type == .hash ? elements.count / 2 : elements.count)
            for element in elements { writer.string(element) }
        }
    }

    /// A hash with the fields `lasting` and `brief`; the second expires at `time`.
    private func hash(expiringAt time: Int64) -> DumpedKey {
        key(.hashExpiries) { writer in
            writer.buffer.append(integer: time)
            writer.length(2)
            for (offset, name) in ["lasting", "brief"].enumerated() {
                writer.length(offset)
                writer.string(name)
                writer.string("v")
            }
        }
    }

    private func areEqual(_ a: DumpedKey?, _ b: DumpedKey?, fieldTTLs: Bool = true) -> Bool {
        DumpedKey.areEqual(a, b, horizon: 1000, comparesFieldTTLs: fieldTTLs)
    }

    @Test func contentCountsAndEncodingDoesNot() {
        #expect(areEqual(key(.set, "a", "b"), key(.set, "b", "a")))
        #expect(!areEqual(key(.list, "a", "b"), key(.list, "b", "a")))
        #expect(!areEqual(key(.set, "a"), key(.list, "a")))
        #expect(!areEqual(key(.hash, "a", "1", "b", "2"), key(.hash, "a", "2", "b", "1")))
        #expect(!areEqual(key(.set, "a"), nil) && !areEqual(nil, key(.set, "a")) && areEqual(nil, nil))
    }

    @Test func documentsAreComparedByValue() {
        func json(_ text: String) -> DumpedKey { DumpedKey(payload: Documents.payload(Array(text.utf8)), expiryTime: nil) }
        #expect(areEqual(json(#"{"a":[15,-0.0,1e18],"b":"\u0078"}"#), json(#"{"b":"x","a":[15.0,0,1000000000000000000]}"#)))
        let different: [String] = [
            "[1,2]", "[2,1]", "[[1],2]", "[[1,2]]", #"{"a":1,"b":2}"#, #"{"a":2,"b":1}"#, "9007199254740993", "9007199254740992",
            "0.5",
            "0", #""0""#, "true", "false", "null", "[]", "{}", #""""#,
        ]
        for first in different { expectEqual(different.filter { areEqual(json(first), json(" " + $0)) }, [first]) }
    }

    @Test func expiryTimesCountUntilTheyPass() {
        #expect(!areEqual(key(.set, "a", expiryTime: 2000), key(.set, "a", expiryTime: 2001)))
        #expect(!areEqual(key(.set, "a", expiryTime: 900), key(.set, "a")))
        #expect(areEqual(key(.set, "a", expiryTime: 1000), nil) && !areEqual(key(.set, "a", expiryTime: 1001), nil))
        #expect(areEqual(hash(expiringAt: 1000), key(.hash, "lasting", "v")))
        #expect(!areEqual(hash(expiringAt: 2000), hash(expiringAt: 2001)))
    }

    @Test func fieldTTLsAreSplitOff() throws {
        let (payload, fields) = try #require(hash(expiringAt: 2000).splitFieldTTLs())
        #expect(fields.map(\.name) == [Array("brief".utf8)] && fields.map(\.expiryTime) == [2000])
        #expect(payload.withView { DumpPayload.open($0)?.version } == RDBFormat.versionWritten)
        let plain = DumpedKey(payload: payload, expiryTime: nil)
        #expect(!areEqual(hash(expiringAt: 2000), plain) && areEqual(hash(expiringAt: 2000), plain, fieldTTLs: false))
        #expect(plain.splitFieldTTLs() == nil)
    }

    @Test func anUnreadableValueDiffersFromEverything() {
        let unreadable: DumpedKey = key(.set) { $0.length(5) }
        #expect(!areEqual(nil, unreadable) && !areEqual(key(.set) { $0.length(6) }, unreadable))
    }

    @Test func tooManyChangesBecomeAResync() {
        var changes = PendingChanges(bytesMax: 200)
        changes.needsResync = false
        for _ in 0..<10 { changes.add([1]) }
        #expect(!changes.needsResync)
        for byte: UInt8 in 2...4 { changes.add([byte]) }
        #expect(changes.needsResync && changes.take().isEmpty)
    }
}
