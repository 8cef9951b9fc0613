import Base
import Commands
import RESP
import Testing

@testable import Database
@testable import DatabaseTestSupport
@testable import TestSupport

/// Log entries that are written by hand from the format's description: what is valid, and how an operator's listing shows it.
@Suite struct LogEntryFormatTests {
    private let w: Wire = Wire()

    private func item(_ words: [[UInt8]], first: UInt8 = 0) -> Wire {
        words.reduce(w.byte(first).number(7, UInt64(words.count))) { $0.number(UInt64($1.count)) }.raw(words.flatMap { $0 })
    }

    private func item(_ text: String, first: UInt8 = 0) -> Wire { item(LogDriver.words(text), first: first) }

    private func batch(_ items: Wire..., owner: UInt32 = 1, incarnation: UInt64 = 1, first: UInt64 = 1, count: Int? = nil) -> Wire
    {
        let bytes: [UInt8] = items.flatMap(\.bytes)
        return w.u32(owner).u64(incarnation, first).u32(UInt32(count ?? items.count)).u32(UInt32(bytes.count)).raw(bytes)
    }

    private func payload(_ batches: Wire..., version: UInt8 = 3) -> Wire {
        batches.reduce(w.byte(version).u64(5, 6)) { $0.raw($1) }
    }

    /// The lines of a listing; nil if an entry is malformed.
    private func list(_ payloads: Wire..., with lister: CommandLister = CommandLister(shortens: true)) -> [String]? {
        var (lister, lines) = (lister, [String]())
        for payload in payloads {
            guard let listed = payload.bytes.withView({ lister.list($0) }) else { return nil }
            lines += listed.commands.map {
                ($0.kind == .command ? "" : "\($0.kind): ") + $0.text + ($0.isTruncated ? " (truncated)" : "")
                    + ($0.isRepeat ? " (repeat)" : "")
            }
        }
        return lines
    }

    @Test func onlyWellFormedPayloadsAreValid() {
        let get: Wire = item("get k")
        let long: Wire = item([[0x61], w.filled(128).bytes, []])
        let valid: [Wire] = [
            payload(), payload(version: 1), payload(batch()), payload(batch(get, long), batch(get, owner: .max, first: .max - 1)),
            payload(batch(w.byte(0x60).number(300).raw(get))), payload(batch(item([[]]))),
        ]
        let one: Wire = payload(batch(get))
        var invalid: [Wire] =
            [payload(version: 0), payload(version: 4), one.byte(0)] + one.truncations.filter { $0.bytes.count != 17 }
        invalid += [
            batch(get, owner: 0), batch(get, first: 0), batch(get, first: .max), batch(get, count: 0), batch(get, count: 2),
            batch(count: 1),
            batch(get.byte(0)), batch(item([])), batch(item("get k", first: 0x70)), batch(w.byte(0x60, 1, 0x60, 1).raw(get)),
            batch(w.byte(0, 7).number(.max)), batch(w.byte(0, 7, 1).number(.max)),
        ].map { payload($0) }
        // An item must not borrow bytes from the next batch.
        invalid += (w.byte(0x60).number(300).raw(long).truncations.prefix(14) + [long.dropLast()]).map {
            payload(batch($0), batch(get))
        }
        for (payloads, isValid) in [(valid, true), (invalid, false)] {
            for payload in payloads {
                expectEqual(payload.bytes.withView { CommandBatch.validatePayload($0) }, isValid, "\(payload.bytes.prefix(70))")
                expectEqual(list(payload) != nil, isValid, "\(payload.bytes.prefix(70))")
            }
        }
        #expect(!batch(get).byte(0).bytes.withView { CommandBatch.validateBatch($0) })
    }

    @Test func aListingHasTheOriginOfEachCommand() throws {
        var lister: CommandLister = CommandLister(shortens: true)
        let listed = try #require(payload(batch(item("get k", first: 0x8F), owner: 4)).bytes.withView { lister.list($0) })
        expectEqual(listed.time, WallTime(microseconds: 5))
        expectEqual(
            listed.commands,
            [
                LoggedCommand(node: NodeID(4), connection: 7, database: 15, kind: .command, arguments: ["get", "k"])
            ])
    }

    @Test func aListingEscapesShortensAndHidesPasswords() {
        let (long, many) = (String(repeating: "x", count: 64), (1...16).map(String.init).joined(separator: " "))
        let rows: KeyValuePairs<String, String> = [
            "set \"\" it's a\\b \u{1} a\"b": #"set "" "it's" "a\\b" "\x01" "a\"b""#,
            "get \(long)": "get \(long)", "get \(long)y": "get \(long)... (truncated)",
            many: many, "\(many) 17": "\(many) ... (truncated)",
            "AUTH u p": "AUTH (redacted)", "auth": "auth", "hello 3 auth u p": "hello (redacted)",
            "migrate h": "migrate (redacted)",
            "acl setuser u >p": "acl setuser (redacted)", "acl list": "acl list", "acl": "acl",
            "set auth requirepass x": "set auth requirepass x",
            "config set a 1 REQUIREPASS p b 2": "config set a 1 REQUIREPASS (redacted)",
            "config get masterauth": "config get masterauth",
            "config set masteruser u": "config set masteruser (redacted)", "config set a 1": "config set a 1",
            "kv.set-parameter requirepass-hash h": "kv.set-parameter requirepass-hash (redacted)",
            "kv.once i kv.once j auth p": "kv.once i kv.once j auth (redacted)", "kv.once auth": "kv.once auth",
            "kv.once i auth": "kv.once i auth",
        ]
        for (command, line) in rows { expectEqual(list(payload(batch(item(command)))), [line]) }
        expectEqual(list(payload(batch(item([[0x61, 0x20]])))), ["\"a \""])
        expectEqual(list(payload(batch(item("\(many) \(long)y"))), with: CommandLister(shortens: false)), ["\(many) \(long)y"])
    }

    @Test func internalCommandsAreListedByTheirStableNames() {
        let number: [UInt8] = Array("aaaaaaaa".utf8)
        let rows: [([[UInt8]], String)] = [
            ([[1], w.u64(300).bytes, w.u64(2).bytes], "clientGone 300 2"), ([[19]], "nodeBack"), ([[32], [0x61]], "unwatched a"),
            ([[64], number, number], "listenerNamed aaaaaaaa aaaaaaaa"), ([[112], number], "firstUsers (redacted)"),
            ([[113], number], "usersLoaded (redacted)"), ([[250]], "unknown-250"), ([[250], number], "unknown-250 (truncated)"),
            ([[196], number], "changeSetting (redacted)"), ([[201], number], "shardMessage (redacted)"),
            ([[]], "unknown-0"), ([[1, 2]], "unknown-1"),
            ([[16]] + [[UInt8]](repeating: w.u64(1).bytes, count: 15), "handedOver" + String(repeating: " 1", count: 15)),
            ([[16]] + [[UInt8]](repeating: number, count: 16), "handedOver" + String(repeating: " aaaaaaaa", count: 16)),
        ]
        for (words, line) in rows { expectEqual(list(payload(batch(item(words, first: 0x50)))), ["internal: \(line)"]) }
    }

    @Test func aCommandAcrossShardsIsListedAndFoundAsTheClientSentIt() {
        var words: [[UInt8]] = []
        withArguments(LogDriver.words("mset a 1 b 2")) {
            words = TransactionRequest.words(
                .command, $0, connection: 7, watched: [], SlotMap(shardCount: 3), .standard, PlacementRules())
        }
        let entry = payload(batch(item(words, first: 0x50)))
        for (key, lines) in ["b": ["mset a 1 b 2"], "c": []] {
            let search = CommandSearch(command: nil, key: Array(key.utf8), table: .standard)
            expectEqual(list(entry, with: CommandLister(shortens: true, search: search)), lines)
        }
    }

    @Test func aListingMarksItemsThatWereProposedAgain() {
        func numbered(_ first: UInt64, owner: UInt32 = 1, incarnation: UInt64 = 1) -> Wire {
            batch(item("\(first)"), item("\(first + 1)"), owner: owner, incarnation: incarnation, first: first)
        }
        expectEqual(
            list(payload(numbered(1), numbered(2)), payload(numbered(1))),
            [
                "1", "2", "2 (repeat)", "3", "1 (repeat)", "2 (repeat)",
            ])
        expectEqual(
            list(payload(numbered(1), numbered(1, owner: 2), numbered(1, incarnation: 2))), ["1", "2", "1", "2", "1", "2"])
        expectEqual(list(payload(numbered(1), numbered(5), numbered(3))), ["1", "2", "5", "6", "3", "4"], "a gap is not seen")
        let machine: StateMachine = LogDriver("set a 1").machine
        expectEqual(list(payload(numbered(1)), with: CommandLister(after: machine)), ["1 (repeat)", "2"])
    }

    private func firstFragment(_ bytes: ArraySlice<UInt8>, of total: Int) -> Wire {
        item([w.u64(UInt64(total)).bytes, Array(bytes)], first: 0x10)
    }

    @Test func aLargeCommandIsListedAndExecutedOnlyIfItsFragmentsFit() {
        let whole: [UInt8] = item("set key value").bytes
        let (start, middle) = (firstFragment(whole[..<5], of: whole.count), item([Array(whole[5..<9])], first: 0x20))
        let end: Wire = item([Array(whole[9...])], first: 0x30)
        expectEqual(
            list(payload(batch(start, middle)), payload(batch(middle, end, first: 2))),
            [
                "fragment: 5 bytes", "fragment: 4 bytes", "fragment: 4 bytes (repeat)", "set key value",
            ])
        let begun: LogDriver = LogDriver()
        begun.apply(payload(batch(start, middle)).bytes)
        #expect(begun.machine.hasFragments(of: NodeID(1)) && !begun.machine.hasFragments(of: NodeID(2)))
        expectEqual(begun.machine.usedMemory, StateMachine(seed: 1).usedMemory + whole.count)
        expectEqual(list(payload(batch(end, first: 3)), with: CommandLister(after: begun.machine)), ["set key value"])

        func split(_ bytes: [UInt8]) -> Wire {
            batch(firstFragment(bytes[..<1], of: bytes.count), item([Array(bytes[1...])], first: 0x30))
        }
        let rest: [UInt8] = Array(whole[5...])
        let rows: [(Wire, Bool)] = [
            (batch(start, start, middle, end), true), (split(whole), true), (split(whole + [0]), false),
            (split(end.bytes), false),
            (batch(start, item([rest], first: 0x20), item([[]], first: 0x30)), false),
            (batch(start, item([rest + [0]], first: 0x30)), false),
            (batch(start, item([[], rest], first: 0x30)), false),
            (batch(start, item([rest + [0]], first: 0x20), middle, end), false),
            (batch(firstFragment(whole[...], of: whole.count), item([[]], first: 0x30)), false),
            (batch(item([w.u64(UInt64(whole.count)).byte(0).bytes, Array(whole[..<5])], first: 0x10), middle, end), false),
            (batch(item([w.u64(UInt64(whole.count)).bytes, [], Array(whole[..<5])], first: 0x10), middle, end), false),
            (batch(start, firstFragment(whole[..<5], of: (640 << 20) + 1), middle, end), false),
        ]
        for (index, (batch, isExecuted)) in rows.enumerated() {
            let machine: LogDriver = LogDriver()
            expectEqual(machine.apply(payload(batch).bytes).count, isExecuted ? 1 : 0, "\(index)")
            #expect(
                machine.machine.keyCount(0) == (isExecuted ? 1 : 0) && !machine.machine.hasFragments(of: NodeID(1)), "\(index)")
        }
    }

    @Test func aSearchMatchesNamesAndKeyArguments() {
        let transaction: Wire = item(LogDriver.words("get a auth p del b a") + [[0, 3, 2, 2, 3]], first: 0x40)
        let entry: Wire = payload(
            batch(
                item("set a b"), item("set b a"), item("kv.once a set b 1"), item("kv.once i get a"), item("acl list"),
                item("nonsense a"),
                item("eval s 1 a b"), transaction, item([[19]], first: 0x50), item([[1]], first: 0x20), item("ping a")))
        func search(_ name: String?, _ key: String?) -> [String]? {
            let command: Command? = name.flatMap { Array($0.utf8).withView { CommandTable.standard.find($0) } }
            let search: CommandSearch = CommandSearch(command: command, key: key.map { Array($0.utf8) }, table: .standard)
            return list(entry, with: CommandLister(shortens: true, search: search))
        }
        expectEqual(search("set", nil), ["set a b", "set b a", "kv.once a set b 1"])
        #expect(
            search("set", "a") == ["set a b"] && search("kv.once", "a") == ["kv.once i get a"]
                && search("acl", nil) == ["acl list"])
        expectEqual(
            search(nil, "a"), ["set a b", "kv.once i get a", "eval s 1 a b", "transaction: get a", "transaction: del b a"])
        expectEqual(
            list(payload(batch(transaction))), ["transaction: get a", "transaction: auth (redacted)", "transaction: del b a"])
    }

    @Test func aTransactionWhoseTableDoesNotMatchExecutesNothing() {
        let driver: LogDriver = LogDriver()
        let words: [[UInt8]] = LogDriver.words("incr n incr n")
        let tables: [[UInt8]] = [
            [], [0], [0, 2], [0, 2, 2], [0, 1, 2], [0, 1, 5], [0, 2, 2, 3], [0, 3, 2, 0, 2], [0, 5, 1, 1, 1, 1, 1],
            [0, 2, 2, 2, 0x61], [2, 2, 2, 2],
            w.byte(0, 2).number(.max, 5).bytes,
        ]
        for table in tables {
            expectEqual(
                driver.send(words + [table], kind: .transaction), "-ERR the transaction can't be read, nothing of it was executed"
            )
            expectEqual(list(payload(batch(item(words + [table], first: 0x40)))), [])
        }
        expectEqual(driver.send(words + [[0, 2, 2, 2]], kind: .transaction), "*2|:1|:2")
        #expect(driver.exec() == "*0" && driver.exec("dbsize") == "*1|:1")
        expectEqual(driver.exec("select 15", "dbsize", "select 0", "dbsize"), "*4|+OK|:0|+OK|:1")
        let range: String = "-ERR DB index is out of range"
        expectEqual(
            driver.exec("select 16", "select -1", "select x"), "*3|\(range)|\(range)|-ERR value is not an integer or out of range"
        )
        expectEqual(
            driver.exec("watch n", "get"),
            "*2|-ERR WATCH inside MULTI is not allowed|-ERR wrong number of arguments for 'get' command")
        expectEqual(driver.exec("ping", once: "a"), "*1|-ERR a node answers 'ping' by itself, which KV.ONCE can't repeat")
        expectEqual(driver.exec("memory usage n", once: "b"), "*1|-\(Execution.nodeSpecificError)")
        expectEqual(driver.run("ping"), "-ERR this command can't be executed from the Raft log")
    }
}
