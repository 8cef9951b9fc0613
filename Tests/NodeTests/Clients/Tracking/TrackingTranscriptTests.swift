import Base
import Testing

@testable import Node
@testable import NodeTestSupport
@testable import TestSupport

@Suite struct TrackingTranscriptTests {
    @Test func optionsAreCheckedAndReportedAsInRedis() throws {
        try Console().expect(
            """
            2> PING => +PONG
            CLIENT TRACKING maybe => -ERR syntax error
            CLIENT TRACKING on other => -ERR syntax error
            CLIENT TRACKING on REDIRECT => -ERR syntax error
            CLIENT TRACKING on BCAST PREFIX => -ERR syntax error
            CLIENT TRACKING on REDIRECT x => -ERR value is not an integer or out of range
            CLIENT TRACKING on REDIRECT -1 => -ERR The client ID you want redirect to does not exist
            CLIENT TRACKING on REDIRECT 9 => -ERR The client ID you want redirect to does not exist
            CLIENT TRACKING on REDIRECT 1 REDIRECT 2 => -ERR A client can only redirect to a single other client
            CLIENT TRACKING on PREFIX a => -ERR PREFIX option requires BCAST mode to be enabled
            CLIENT TRACKING on BCAST OPTIN => -ERR OPTIN and OPTOUT are not compatible with BCAST
            CLIENT TRACKING on BCAST OPTOUT => -ERR OPTIN and OPTOUT are not compatible with BCAST
            CLIENT TRACKING on OPTIN OPTOUT => -ERR You can't specify both OPTIN mode and OPTOUT mode
            CLIENT CACHING yes => -ERR CLIENT CACHING can be called only when the client is in tracking mode … enabled
            CLIENT TRACKINGINFO => [flags [off] redirect :-1 prefixes []]
            CLIENT TRACKING on OPTIN NOLOOP REDIRECT 2 => +OK
            CLIENT GETREDIR => :2
            CLIENT TRACKING on OPTOUT => -ERR You can't switch OPTIN/OPTOUT mode before disabling tracking … mode.
            CLIENT TRACKING on BCAST => -ERR You can't switch BCAST mode on/off before disabling tracking … mode.
            CLIENT CACHING no => -ERR CLIENT CACHING NO is only valid when tracking is enabled in OPTOUT mode.
            CLIENT CACHING maybe => -ERR syntax error
            CLIENT TRACKINGINFO => [flags [on optin noloop] redirect :2 prefixes []]
            CLIENT CACHING yes => +OK
            CLIENT TRACKINGINFO => [flags [on optin caching-yes noloop] redirect :2 prefixes []]
            CLIENT TRACKING on OPTIN => +OK
            CLIENT TRACKING off => +OK
            CLIENT TRACKING on OPTOUT => +OK
            CLIENT TRACKING on OPTOUT => +OK
            CLIENT TRACKING on OPTIN => -ERR You can't switch OPTIN/OPTOUT mode before disabling tracking … mode.
            CLIENT CACHING yes => -ERR CLIENT CACHING YES is only valid when tracking is enabled in OPTIN mode.
            CLIENT TRACKINGINFO => [flags [on optout] redirect :0 prefixes []]
            CLIENT CACHING no => +OK
            CLIENT TRACKINGINFO => [flags [on optout caching-no] redirect :0 prefixes []]
            CLIENT TRACKING off => +OK
            CLIENT TRACKING on BCAST PREFIX x PREFIX ab PREFIX y PREFIX a => -ERR Prefix 'ab' overlaps with another provided prefix 'a'. …
            CLIENT TRACKING on BCAST PREFIX a PREFIX abc => -ERR Prefix 'a' overlaps with another provided prefix 'abc'. …
            CLIENT TRACKING on BCAST PREFIX cd PREFIX ab => +OK
            CLIENT TRACKING on BCAST PREFIX b PREFIX cde => -ERR Prefix 'cde' overlaps with an existing prefix 'cd'. …
            CLIENT TRACKING on BCAST PREFIX c => -ERR Prefix 'c' overlaps with an existing prefix 'cd'. …
            CLIENT TRACKING on => -ERR You can't switch BCAST mode on/off before disabling tracking … mode.
            CLIENT TRACKING on BCAST PREFIX b => +OK
            CLIENT TRACKINGINFO => [flags [on bcast] redirect :0 prefixes [ab b cd]]
            CLIENT INFO => … flags=tB …
            """)
    }

    @Test func clientsSharePrefixesUpToTheLimit() throws {
        try Console { $0.limits.trackedPrefixesMax = 4 }.expect(
            """
            2> HELLO 3 => {…}
            3> HELLO 3 => {…}
            2> CLIENT TRACKING on BCAST PREFIX a PREFIX b => +OK
            3> CLIENT TRACKING on BCAST PREFIX b PREFIX c PREFIX d => -ERR … would have 5 prefixes, over the limit of 4
            3> CLIENT TRACKING on BCAST PREFIX b PREFIX c => +OK
            2> GET a => nil
            INFO => …tracking_clients:2…tracking_total_keys:0…tracking_total_prefixes:3…
            MSET b2 v a v b1 v b2 w d v => +OK
            2> => >[invalidate [a]] >[invalidate [b1 b2]]
            3> => >[invalidate [b1 b2]]
            2> CLIENT TRACKING off => +OK
            INFO => …tracking_clients:1…tracking_total_prefixes:2…
            DEL a b1 => :2
            2> =>
            3> => >[invalidate [b1]]
            SET c v => +OK
            3> => >[invalidate [c]]
            3> QUIT => +OK (closed)
            INFO => …tracking_clients:0…tracking_total_prefixes:0…
            """)
    }

    @Test func theOldestKeysAreInvalidatedOnlyAboveALimit() throws {
        try Console { $0.limits.trackedKeyBytesMax = 6 }.expect(
            """
            2> HELLO 3 => {…}
            2> CLIENT TRACKING on => +OK
            3> CLIENT TRACKING on => +OK
            CONFIG SET tracking-table-max-keys 1 => +OK
            2> GET a => nil
            2> GET b => nil >[invalidate [a]]
            CONFIG SET tracking-table-max-keys 0 => +OK
            2> MGET cc ddd => [nil nil]
            3> GET ddd => nil
            INFO stats => …tracking_total_keys:3…tracking_total_items:4…
            2> GET ee => nil >[invalidate [b]] >[invalidate [cc]]
            SET ddd v => +OK
            2> => >[invalidate [ddd]]
            3> =>
            2> CLIENT TRACKING off => +OK
            INFO stats => …tracking_total_keys:1…tracking_total_items:1…
            3> CLIENT TRACKING off => +OK
            INFO stats => …tracking_total_keys:0…tracking_total_items:0…
            """)
    }

    @Test func onlyARESP3ClientIsToldOfItsBrokenRedirect() throws {
        try Console().expect(
            """
            4> PING => +PONG
            2> HELLO 3 => {…}
            2> CLIENT TRACKING on REDIRECT 4 => +OK
            3> CLIENT TRACKING on REDIRECT 4 => +OK
            FLUSHALL => +OK
            4> QUIT => +OK (closed)
            FLUSHALL => +OK
            2> => >[tracking-redir-broken :4]
            3> CLIENT TRACKINGINFO => [flags [on broken_redirect] redirect :4 prefixes []]
            3> CLIENT INFO => … flags=tR …
            3> CLIENT TRACKING on => +OK
            3> CLIENT TRACKINGINFO => [flags [on] redirect :0 prefixes []]
            """)
    }

    @Test func cachesAreFlushedOnceForEachSecondLongOutage() throws {
        let bench = try Bench()
        let client = bench.connect()
        _ = [bench.ask("HELLO 3"), bench.ask("CLIENT TRACKING on")]
        func pushes(after milliseconds: UInt64) -> String {
            bench.pass(milliseconds: milliseconds)
            bench.components.clients.tracker.finishTurn()
            return bench.takeOutput(of: client)
        }
        for _ in 0..<2 {
            bench.follow()
            expectEqual(pushes(after: 5000), "")
            bench.loseLeader()
            expectEqual([999, 1, 5000].map(pushes), ["", ">[invalidate nil]", ""])
        }
    }

    /// There are enough changes for the table to compact its order several times.
    @Test func theTableAgreesWithAListOfKeys() {
        var (table, random) = (TrackingTable(seed: 1), RandomGenerator(seed: 1))
        var model: [(key: [UInt8], clients: [UInt64])] = []
        for step in 0..<12_000 {
            let (key, client) = ([UInt8](repeating: 97, count: 1 + Int(random.next() % 6)), 1 + random.next() % 3)
            let place: Int? = model.firstIndex { $0.key == key }
            let clients: [UInt64] = place.map { model[$0].clients } ?? []
            var agrees: Bool
            if step % 4000 >= 3990 {
                let (oldest, expected) = (table.removeOldest(), model.isEmpty ? nil : model.removeFirst())
                agrees = oldest?.key == expected?.key && oldest?.clients == expected?.clients
            } else if random.next() % 2 == 0 || key.count == 6 {
                agrees = key.withView { table.add($0, client) } == nil
                if let place { model[place].clients = Set(clients + [client]).sorted() } else { model.append((key, [client])) }
            } else {
                let kept: UInt64? = random.next() % 8 == 0 ? client : nil
                agrees = key.withView { table.changed($0, exceptClient: kept) } == clients.filter { $0 != kept }
                if let place { model[place].clients = clients.filter { $0 == kept } }
                model.removeAll { $0.clients.isEmpty }
            }
            let counts: [Int] = [model.count, model.reduce(0) { $0 + $1.clients.count }, model.reduce(0) { $0 + $1.key.count }]
            agrees = agrees && [table.keyCount, table.pairCount, table.keyBytes] == counts
            if agrees { continue }
            Issue.record("the table differs at step \(step)")
            return
        }
    }
}
