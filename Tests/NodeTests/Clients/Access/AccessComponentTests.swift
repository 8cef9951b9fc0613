import Base
import Database
import RESP
import Testing

@testable import Node
@testable import NodeTestSupport
@testable import TestSupport

@Suite struct AuthenticatorTests {
    private let bench: Bench
    private let authenticator: Authenticator

    init() throws {
        bench = try Bench()
        authenticator = bench.components.clients.authenticator
    }

    /// Another command of ten bytes arrives.
    private func receiveCommand(on connection: ClientConnection) {
        connection.bytesIn += 10
        authenticator.noteCommand(of: connection, rest: 10)
    }

    private func confirm(_ connection: ClientConnection) {
        _ = authenticator.awaitConfirmation(connection)
        authenticator.readIndexResolved(for: [connection.id], isConfirmed: true)
    }

    private func credentials(_ name: String, _ password: String) throws -> Credentials {
        try #require(Credentials(in: bench.command("AUTH \(name) \(password)").1, of: .auth))
    }

    @Test func aReadIndexConfirmsOnlyTheCommandsThatArrivedBeforeItsRequest() {
        bench.joinCluster()
        let connection = bench.connect()
        receiveCommand(on: connection)
        #expect(authenticator.awaitConfirmation(connection) == .mustWait && !authenticator.isConfirmed(connection))
        expectEqual(bench.components.replication.readIndex.openBatch?.logins, [connection.id])
        connection.bytesIn += 10
        authenticator.readIndexResolved(for: [connection.id], isConfirmed: true)
        #expect(authenticator.isConfirmed(connection) && connection.login.isAccepted)
        expectEqual(bench.clients.takeResumable(), [connection.id])
        authenticator.noteCommand(of: connection, rest: 10)
        #expect(!authenticator.isConfirmed(connection))
    }

    @Test func aFailedReadIndexAcceptsNoClient() {
        bench.joinCluster()
        let connection = bench.connect()
        receiveCommand(on: connection)
        _ = authenticator.awaitConfirmation(connection)
        authenticator.readIndexResolved(for: [connection.id], isConfirmed: false)
        #expect(!authenticator.isConfirmed(connection) && !connection.login.isAccepted)
        confirm(connection)
        #expect(connection.login.isAccepted)
    }

    @Test func aWaitingClientResumesAsSoonAsALeaderIsKnown() {
        let connection = bench.connect()
        receiveCommand(on: connection)
        _ = authenticator.awaitConfirmation(connection)
        authenticator.beforeProposing()
        #expect(!bench.components.replication.readIndex.hasOpenBatch && !bench.clients.hasResumable)
        bench.follow()
        authenticator.beforeProposing()
        #expect(bench.clients.takeResumable() == [connection.id] && authenticator.activeDeadline == .never)
    }

    @Test(arguments: [false, true]) func aPasswordIsCheckedAgainAgainstTheConfirmedUsers(isRevoked: Bool) throws {
        bench.joinCluster()
        try bench.execute("ACL SETUSER alice on >old +@all")
        let connection = bench.connect()
        receiveCommand(on: connection)
        #expect(authenticator.logIn(connection, with: try credentials("alice", "old")))
        #expect(!connection.login.isAccepted)
        if isRevoked { try bench.execute("ACL SETUSER alice resetpass >new") }
        confirm(connection)
        expectEqual(connection.login.isAccepted, !isRevoked)
    }

    @Test func wrongPasswordsDelayTheNextAttemptForThatUserOnly() throws {
        bench.joinCluster()
        let (connection, wrong) = (bench.connect(), try credentials("alice", "guess"))
        let delays: [UInt64?] = (0..<7).map { _ in
            _ = authenticator.logIn(connection, with: wrong)
            return authenticator.nextAttempt(with: wrong, from: connection).map {
                ($0 - bench.context.now.instant).rawValue / 1_000_000
            }
        }
        expectEqual(delays, [10, 20, 40, 80, 160, 250, 250])
        #expect(connection.output.view.text.hasPrefix("-CLUSTERDOWN the password") && !connection.login.isAccepted)
        #expect(authenticator.nextAttempt(with: try credentials("bob", "guess"), from: connection) == nil)
    }

    @Test func deletingAUserClosesOnlyItsConnections() throws {
        bench.joinCluster()
        try bench.execute("ACL SETUSER alice on >secret +@all")
        let (alice, other) = (bench.connect(1), bench.connect(2))
        for connection in [alice, other] {
            receiveCommand(on: connection)
            confirm(connection)
        }
        #expect(authenticator.logIn(alice, with: try credentials("alice", "secret")))
        try bench.execute("ACL DELUSER alice")
        #expect(alice.isClosing && !other.isClosing)
    }
}

@Suite struct CommandAdmissionTests {
    private let bench: Bench
    private let connection: ClientConnection

    init() throws {
        bench = try Bench()
        connection = bench.connect()
        connection.bytesIn = 100
    }

    /// Offers a command as the connection's first. Nil if it may proceed.
    private func admit(_ line: String) -> Dispatch? {
        let (command, arguments) = bench.command(line)
        return bench.components.commands.admission.admit(command, arguments, from: connection, rest: 100)
    }

    private func confirmUsers() {
        connection.login.requestedThrough = connection.bytesIn
        bench.components.clients.authenticator.readIndexResolved(for: [connection.id], isConfirmed: true)
    }

    private var reply: String { connection.output.view.text }

    @Test func unconfirmedUsersAdmitStatusCommandsAfterAWaitButNeverDataCommands() {
        bench.joinCluster()
        #expect(admit("PING") == .mustWait && admit("QUIT") == nil)
        bench.pass(milliseconds: 100)
        #expect(admit("PING") == nil && admit("GET k") == .mustWait && admit("CONFIG SET timeout 1") == .mustWait)
        confirmUsers()
        #expect(admit("GET k") == nil && reply.isEmpty)
    }

    @Test func aDataCommandIsRefusedWhenNoLeaderCanConfirmTheUsers() {
        bench.replica.trackLeader()
        expectEqual(admit("GET k"), .mustWait)
        bench.pass(milliseconds: 5_001)
        #expect(admit("GET k") == .taken && reply.hasPrefix("-CLUSTERDOWN"))
    }

    /// Offers a command that waits beyond the grace period, during which the node has a leader that doesn't answer.
    private func expectRefusalAfterLostLeader(_ line: String) {
        bench.replica.trackLeader()
        expectEqual(admit(line), .mustWait)
        bench.pass(milliseconds: 5_001)
        bench.loseLeader()
        bench.replica.trackLeader()
        expectEqual(bench.replica.isRefusingCommands, false)
        expectEqual(admit(line), .taken)
        expectEqual(reply.prefix(12), "-CLUSTERDOWN")
    }

    @Test(arguments: ["GET k", "CONFIG SET timeout 1", "CLIENT TRACKING on", "MONITOR", "BGSAVE"])
    func aCommandIsRefusedWhenEachLeaderIsLostBeforeItConfirmsTheUsers(line: String) {
        bench.joinCluster()
        expectRefusalAfterLostLeader(line)
        connection.login.command.seenAt = bench.context.now.instant
        expectEqual([admit("PING"), admit("GET k")], [.mustWait, .taken])
    }

    @Test(arguments: ["AUTH default any", "SET k v"])
    func aSecondLoginOrADenialDoesNotWaitForeverUnderAFlappingLeader(line: String) throws {
        bench.joinCluster()
        try bench.execute("ACL SETUSER default -set")
        confirmUsers()
        connection.bytesIn += 100
        expectRefusalAfterLostLeader(line)
    }

    @Test func aClientWithoutThePasswordMayOnlyLogIn() throws {
        bench.joinCluster()
        try bench.execute("ACL SETUSER default resetpass >secret")
        confirmUsers()
        #expect(admit("AUTH secret") == nil && reply.isEmpty)
        #expect(admit("GET k") == .taken && reply.hasPrefix("-NOAUTH"))
    }

    @Test func aDenialWaitsForEarlierReplies() throws {
        bench.joinCluster()
        try bench.execute("ACL SETUSER default -set")
        confirmUsers()
        connection.addRequests(.logged)
        #expect(admit("GET k") == nil && admit("SET k v") == .mustWait && reply.isEmpty)
        bench.components.clients.responder.completeFirst(of: connection)
        #expect(admit("SET k v") == .taken && reply.hasPrefix("-NOPERM"))
    }

    @Test func aPasswordIsHashedBeforeItCanReachTheLog() {
        bench.joinCluster()
        confirmUsers()
        let (command, arguments) = bench.command("ACL SETUSER alice >secret")
        #expect(bench.components.commands.admission.admit(command, arguments, from: connection, rest: 100) == nil)
        let words: [String] = arguments.copies.map { String(decoding: $0, as: UTF8.self) }
        #expect(words.count == 4 && words[3].hasPrefix("#") && !words.contains(">secret"))
    }

    @Test func protectedModeClosesARemoteClient() throws {
        let bench = try Bench { $0.access.protectedMode = true }
        bench.joinCluster()
        let (remote, (command, arguments)) = (bench.connect(), bench.command("GET k"))
        (remote.bytesIn, remote.login.confirmed) = (100, 100)
        expectEqual(bench.components.commands.admission.admit(command, arguments, from: remote, rest: 100), .taken)
        #expect(remote.output.view.text.hasPrefix("-DENIED") && remote.isClosing)
    }
}
