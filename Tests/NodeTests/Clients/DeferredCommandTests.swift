import Testing

@testable import NodeTestSupport
@testable import TestSupport

/// Local commands in transactions on other shards' keys. The key `b` belongs to shard 0, `c` to shard 1, and `a` to shard 2.
@Suite struct DeferredCommandTests {
    private let cluster: MiniCluster
    /// Clients of shard 0's node.
    private let client: Console

    init() throws {
        cluster = try .serving(shards: 3)
        client = Console(cluster, on: 0)
    }

    @Test(arguments: [("a", "a"), ("a", "c"), ("b", "c")])
    func repliesKeepTheirPlaces(one: String, other: String) {
        client.expect(
            """
            MULTI\r\nCLIENT SETNAME n\r\nSET \(one) 1\r\nCLIENT GETNAME\r\nLRANGE \(other)x 0 1\r\nPING\r\nEXEC => …[+OK +OK n [] +PONG]
            MULTI\r\nDEL \(one) \(other)\r\nCONFIG GET maxmemory\r\nINFO cluster\r\nEXEC\r\nPING => …[:1 [maxmemory 0] …enabled:0…] +PONG
            MULTI\r\nGET \(one)\r\nSELECT 3\r\nCLIENT INFO\r\nSELECT 4\r\nGET \(other)\r\nEXEC => …[nil +OK … db=3 … +OK nil]
            CLIENT INFO => … db=4 …
            INFO commandstats => …cmdstat_client|setname:calls=1,…
            HELLO 3\r\nMULTI\r\nMGET \(one) \(other)\r\nCONFIG GET maxmemory\r\nEXEC => …[[…] {maxmemory 0}]
            """)
    }

    @Test func theyRunOnlyIfTheTransactionCommits() {
        client.expect(
            """
            WATCH a => +OK
            2> SET a 1 => +OK
            MULTI\r\nCLIENT SETNAME n\r\nINCR a\r\nEXEC => +OK +QUEUED +QUEUED nil
            MULTI\r\nCLIENT SETNAME n\r\nINCR a\r\nOBJECT IDLETIME b\r\nEXEC => …-EXECABORT…
            CLIENT GETNAME => nil
            WATCH a => +OK
            MULTI\r\nCLIENT SETNAME n\r\nEXEC => +OK +QUEUED [+OK]
            CLIENT GETNAME => n
            """)
    }

    @Test func theyRunWhileRepliesAreOff() {
        client.expect(
            """
            CLIENT REPLY OFF\r\nMULTI\r\nINCR a\r\nCLIENT SETNAME n\r\nEXEC\r\nCLIENT REPLY ON => +OK
            CLIENT GETNAME => n
            GET a => 1
            """)
    }

    @Test func permissionIsCheckedAgain() {
        client.expect(
            """
            ACL SETUSER u on nopass +@all ~* => +OK
            2> AUTH u x\r\nMULTI\r\nINCR a\r\nCLIENT ID => +OK +OK +QUEUED +QUEUED
            ACL SETUSER u -client => +OK
            2> EXEC => [:1 -NOPERM…]
            """)
    }

    @Test func readsBeforeTrackingBeginsAreInvalidated() {
        client.expect("HELLO 3\r\nMULTI\r\nCLIENT TRACKING ON\r\nGET a\r\nEXEC => …[+OK …] >[invalidate …]")
    }

    @Test(arguments: [(key: "b", from: 0, to: 1), (key: "c", from: 1, to: 0)])
    func transactionFollowsAMove(key: String, from: Int, to: Int) throws {
        client.expect("MULTI\r\nINCR \(key)\r\nCLIENT GETNAME => +OK +QUEUED +QUEUED")
        try cluster.moveSlot(of: key, from: from, to: to)
        client.expect("EXEC => [:1 nil]")
    }

    @Test func commandsThatChangeTheOtherRepliesAreRefused() {
        Console(cluster, on: 1).expect(
            """
            MULTI\r\nINCR a\r\nHELLO 3\r\nEXEC => …-EXECABORT…HELLO can't be in a transaction on another shard's keys
            MULTI\r\nSUBSCRIBE x y\r\nCLIENT ID\r\nEXEC => …-EXECABORT…can't contain 'client|id'
            MULTI\r\nINCR a\r\nCONFIG SET maxmemory bla\r\nEXEC => …[:1 -ERR…]
            """)
    }
}
