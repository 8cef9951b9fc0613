import Base
import Testing

@testable import Node
@testable import NodeTestSupport
@testable import TestSupport

/// Which reads of a transaction are tracked, and which RESP2 connections can get an invalidation.
@Suite struct TrackedReadTests {
    @Test func clientCachingCoversTheRestOfATransaction() throws {
        try Console().expect(
            """
            2> HELLO 3\r\nCLIENT TRACKING ON OPTIN => {…} +OK
            2> MULTI\r\nGET k\r\nCLIENT CACHING YES\r\nGET l\r\nGET m\r\nEXEC\r\nGET n => … [nil +OK nil nil] nil
            3> HELLO 3\r\nCLIENT TRACKING ON OPTOUT => {…} +OK
            3> CLIENT CACHING NO\r\nMULTI\r\nGET k\r\nGET l\r\nEXEC\r\nGET n => … [nil nil] nil
            MSET k v l v m v n v => +OK
            2> => >[invalidate [l]] >[invalidate [m]]
            3> => >[invalidate [n]]
            """)
    }

    @Test func aKeyThatATransactionReadsAndThenChangesIsInvalidatedAfterItsReply() throws {
        try Console().expect(
            """
            HELLO 3\r\nCLIENT TRACKING ON => {…} +OK
            MULTI\r\nGET k\r\nSET k v\r\nEXEC => +OK +QUEUED +QUEUED [nil +OK] >[invalidate [k]]
            MULTI\r\nEVAL "redis.call('get', 'k')" 0\r\nDEL k\r\nEVAL return 0\r\nEXEC => … [nil :1 nil] >[invalidate [k]]
            INFO stats => …tracking_total_keys:0…
            """)
    }

    @Test func aRESP2ClientGetsInvalidationsOnlyAsASubscribedRedirectTarget() throws {
        try Console().expect(
            """
            3> CLIENT TRACKING ON\r\nGET l\r\nSUBSCRIBE c => +OK nil [subscribe c :1]
            CLIENT TRACKING ON REDIRECT 2\r\nMGET k l => +OK [nil nil]
            SET k v => +OK
            2> SUBSCRIBE __redis__:invalidate => [subscribe __redis__:invalidate :1]
            SET l v => +OK
            2> => [message __redis__:invalidate [l]]
            3> =>
            """)
    }

    @Test func aNoLoopBroadcastOmitsTheKeysThatOnlyItsClientChanged() throws {
        let console = try Console()
        console.expect("2> HELLO 3\r\nCLIENT TRACKING ON BCAST PREFIX q NOLOOP => {…} +OK")
        for (client, keys): (UInt64, String) in [(1, "q3 v q1 v p v"), (2, "q2 v q1 v q4 v"), (1, "q4 v")] {
            console.cluster.send("MSET \(keys)\r\n", ConnectionID(client), console.machine)
        }
        console.expect("2> => +OK >[invalidate [q1 q3 q4]]")
    }
}
