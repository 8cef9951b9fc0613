import Base
import Database
import RESP
import Testing

@testable import Node
@testable import NodeTestSupport
@testable import TestSupport

/// Retries of a login, and what a change of the users means for open connections (docs/internals/access.md).
@Suite struct LoginStateTests: ClientSuite {
    let bench: Bench

    @Test func aLoginRequestsOneReadIndexAndIsRetriedEvery50Milliseconds() {
        let (authenticator, connection) = (parts.clients.authenticator, bench.connect())
        send("GET k", connection)
        for _ in 0..<2 {
            _ = authenticator.retry(connection, at: after(60))
            expectEqual(authenticator.activeDeadline, after(50))
            for (pause, resumed): (UInt64, [UInt64]) in [(49, []), (1, [1])] {
                bench.pass(milliseconds: pause)
                authenticator.beforeProposing()
                expectEqual(takeResumed(), resumed)
            }
            bench.loseLeader()
            _ = authenticator.awaitConfirmation(connection)
            bench.follow()
            authenticator.beforeProposing()
            expectEqual(takeResumed(), [1])
            _ = authenticator.awaitConfirmation(connection)
        }
        expectEqual(parts.replication.readIndex.openBatch?.logins, [connection.id])
        authenticator.readIndexResolved(for: [connection.id], isConfirmed: true)
        bench.pass(milliseconds: 50)
        authenticator.beforeProposing()
        expectEqual(takeResumed(), [1])
    }

    @Test(arguments: [false, true]) func aReadIndexDoesNotConfirmALaterLoginOrReset(isReset: Bool) throws {
        let (authenticator, connection) = (parts.clients.authenticator, bench.connect())
        (connection.bytesIn, connection.login.requestedThrough, connection.parser.isAuthenticated) = (20, 10, false)
        authenticator.noteCommand(of: connection, rest: 10)
        let credentials: Credentials = try #require(Credentials(in: bench.command("AUTH default x").1, of: .auth))
        if isReset { authenticator.logOut(connection) } else { _ = authenticator.logIn(connection, with: credentials) }
        authenticator.readIndexResolved(for: [connection.id], isConfirmed: true)
        expectEqual([connection.login.isAccepted, connection.parser.isAuthenticated], [false, true])
        expectEqual(takeResumed(), [])
        authenticator.resolveLogin(connection)
        expectEqual(connection.login.claim?.name, nil)
        expectEqual(connection.isPlain, true)
        (connection.login.claim, connection.login.user) = (credentials, 5)
        authenticator.logOut(connection)
        expectEqual(connection.login.claim?.name, nil)
        expectEqual(connection.login.user, 0)
    }

    @Test func unconfirmedUsersDecideExactlyOnTime() throws {
        let rows: KeyValuePairs<String, UInt64> = [
            "PING": 100, "KV.MEMBER LIST": 100, "AUTH default x": 750, "KV.SNAPSHOT LIST": 1_000, "KV.MEMBER REMOVE 1": 1_000,
            "CLIENT NO-EVICT on": 1_000,
        ]
        for (line, wait) in rows {
            let (connection, (command, arguments)) = (client { $0.login = Login() }, bench.command(line))
            bench.follow()
            bench.loseLeader()
            for (pause, outcome): (UInt64, Dispatch?) in [(0, .mustWait), (wait - 1, .mustWait), (1, nil)] {
                bench.pass(milliseconds: pause)
                expectEqual(parts.commands.admission.admit(command, arguments, from: connection, rest: 0), outcome, "\(line)")
            }
        }
    }

    @Test func firstUsersAreProposedOnceAndAwaitedForTheGracePeriod() throws {
        let node: Self = try Self { $0.access.begin(withPassword: [120], commands: bench.replica.table) }
        let connection: ClientConnection = node.bench.connect()
        node.send("GET k", connection)
        for (pause, reply): (UInt64, String) in [(5_000, ""), (1, "-LOADING…users yet, the command was not executed")] {
            node.bench.pass(milliseconds: pause)
            node.parts.clients.users.beforeProposing()
            node.clients.resume(connection.id)
            node.parts.commands.dispatcher.resumeClients()
            expectLines([node.bench.takeOutput(of: connection)], reply)
        }
        expectEqual(node.proposedArguments(.firstUsers).count, 1)
    }

    @Test func aDeletedUsersClientAwaitsOtherShardsOnlyIfItGetsNoMessages() throws {
        let setups: [Setup] = [
            { _ in }, { $0.maySubscribe = true }, { $0.isMonitor = true }, { $0.requests.beginWait(for: .node) }, markClosing,
        ]
        for setup in setups {
            let connection: ClientConnection = client { $0.login.user = 99 }
            connection.requests.beginWait(for: .shards)
            setup(connection)
        }
        parts.clients.authenticator.applyUserChanges()
        expectEqual(takeCloses(), "2 3 4")
        expectEqual(clients[1]?.login.isRevoked, true)
    }

    @Test func aRuleChangeClosesOnlyClientsThatMayLoseAccess() throws {
        try bench.execute("ACL SETUSER default -set")
        let rules: [UInt8] = bench.replica.machine.users.standard.line
        client { $0.isMonitor = true }
        client { ($0.shardRouting.subscribesThrough, $0.shardRouting.subscriberRules) = (1, rules) }
        for channel in ["a", "b"] { send("SUBSCRIBE \(channel)", client { $0.listener = .sentinel }) }
        for (change, closes) in [("other on", ""), ("default -monitor", "1 2"), ("default resetchannels &a", "4")] {
            try bench.execute("ACL SETUSER \(change)")
            expectEqual(takeCloses(), closes)
        }
    }

    @Test func aCommandThatIsDeniedInTheLogCountsOnlyAsRejected() throws {
        send("INCR n", client())
        try bench.execute("ACL SETUSER default -incr")
        applyProposals()
        expectEqual(counts("INCR n"), [0, 1, 0])
    }
}
