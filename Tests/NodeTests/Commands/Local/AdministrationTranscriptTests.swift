import Base
import Consensus
import Storage
import Testing

@testable import Node
@testable import NodeTestSupport
@testable import StorageTestSupport
@testable import TestSupport

/// The replies of the commands that operators send.
@Suite struct AdministrationTranscriptTests {
    @Test func serverCommandsCheckTheirArguments() throws {
        let console = try Console()
        console.expect(
            #"""
            LOLWUT => …(node 1 of 1, at the helm). Redis ver. 7.4.0…
            LOLWUT VERSION 5 6 => …A coracle floats…
            LOLWUT 5 VERSION => -ERR value is not an integer or out of range
            LOLWUT x => -ERR value is not an integer or out of range
            SHUTDOWN other => -ERR syntax error
            SHUTDOWN SAVE NOSAVE => -ERR syntax error
            SHUTDOWN ABORT NOW => -ERR syntax error
            SHUTDOWN ABORT abort => -ERR No shutdown in progress.
            MIGRATE h 1 k 0 1 => -ERR MIGRATE is not supported: … for all
            MODULE UNLOAD m => -ERR MODULE is not supported: …
            MODULE LIST => [[name ReJSON ver :80800 path … args []] [name search ver :80800 path … args []] [name bf ver :80800 path … args []]]
            FAILOVER => -ERR FAILOVER is not supported: nodes replicate by Raft; KV.TRANSFER-LEADER …
            PSYNC ? -1 => -ERR PSYNC is not supported: nodes replicate by Raft; 'kvctl export --follow' …
            MEMORY MALLOC-STATS => Stats not supported for the current allocator
            MEMORY PURGE => +OK
            DEBUG SLEEP -1 => -ERR DEBUG SLEEP takes 0 to 3600 seconds
            DEBUG SLEEP 3600.5 => -ERR DEBUG SLEEP takes 0 to 3600 seconds
            DEBUG RELOAD NOSAVE other => -ERR DEBUG RELOAD only supports the MERGE, NOFLUSH and NOSAVE options.
            BGSAVE other => -ERR syntax error
            BGSAVE SCHEDULE other => -ERR syntax error
            KV.TRANSFER-LEADER 1 => +OK
            KV.TRANSFER-LEADER 0 => -ERR no such node in this cluster
            KV.TRANSFER-LEADER 2 => -ERR no such node in this cluster
            KV.TRANSFER-LEADER 4294967296 => -ERR no such node in this cluster
            KV.TRANSFER-LEADER => -ERR no other node is connected and up to date: leadership was not transferred
            KV.MEMBER REMOVE 0 => -ERR no such node in this cluster
            KV.MEMBER REMOVE 2 => -ERR no such node in this cluster
            KV.MEMBER REMOVE 4294967296 => -ERR no such node in this cluster
            KV.MEMBER REMOVE 1 => -ERR the last voter can't be removed
            CONFIG SET timeout 1 hz => -ERR wrong number of arguments for 'config|set' command
            CONFIG SET timeout 1 other 1 => -ERR Unknown option or number of arguments for CONFIG SET - 'other'
            CONFIG SET timeout 1 TIMEOUT 2 => -ERR CONFIG SET failed (possibly related to argument 'TIMEOUT') - duplicate parameter
            CONFIG SET timeout 1 port 1 => -ERR CONFIG SET failed (possibly related to argument 'port') - can't set immutable config
            CONFIG GET TIMEOUT *a-read-only slave-read* => [replica-read-only no slave-read-only no timeout 0]
            CONFIG REWRITE => -ERR The server is running without a config file
            CONFIG GET protected-mode => [protected-mode no]
            CONFIG SET protected-mode yes => +OK
            CONFIG GET protected-mode => [protected-mode yes]
            2> PING => -DENIED this node runs in protected mode: … --aclfile (closed)
            INFO stats => …rejected_connections:1…
            """#)
        #expect(console.takeLog().contains { $0.fits("refused client 10.9.9.9:2: protected mode is on, …") })
        console.ask("DEBUG LOG \(String(repeating: "x", count: 1025))")
        expectLines(console.takeLog(), "DEBUG LOG: \(String(repeating: "x", count: 1024))")
        console.expect("SHUTDOWN NOSAVE NOW FORCE => (closed)")
        expectLines(console.takeLog(), "client 10.9.9.9:1 asked this node to exit (SHUTDOWN)", "stopping: …")
    }

    @Test func everyContainerHasAHelpText() throws {
        let console = try Console()
        for name in [
            "ACL", "CLIENT", "CLUSTER", "CONFIG", "DEBUG", "KV.MEMBER", "KV.SNAPSHOT", "LATENCY", "MEMORY", "MODULE", "SENTINEL",
            "SLOWLOG", "COMMANDLOG", "HOTKEYS",
        ] {
            console.expect("\(name) HELP => [+\(name) <subcommand> … +HELP +…]")
        }
    }

    @Test func configSetRespectsStartUpOptionsAndReachesTheDriverAndOpenConnections() throws {
        let bench = try Bench {
            $0.access.protectedMode = false
            $0.server.configurationPath = "/kvd.conf"
        }
        expectEqual(bench.ask("CONFIG REWRITE"), "-ERR kvd never writes its config file: edit it, and restart the node")
        #expect(bench.ask("CONFIG SET protected-mode yes").fits("-ERR … - this node was started with --protected-mode"))
        expectEqual(bench.ask("CONFIG SET loglevel WARNING tcp-keepalive 7 maxclients 8"), "+OK")
        expectEqual(bench.context.effects.settings, DriverSettings(clientsMax: 8, keepaliveSeconds: 7, logLevel: .warning))
        let console = try Console()
        console.expect("2> PING => +PONG\nCONFIG SET proto-max-bulk-len 1mb => +OK")
        expectEqual(console.ask("*1\r\n$1048577", as: 2), "-ERR Protocol error: invalid bulk length (closed)")
    }

    @Test func persistenceCommandsReportAndScheduleStateFiles() throws {
        let console = try Console()
        console.expect("MSET a 1 b 2 => +OK")
        let start: Int64 = console.cluster.now.wall.milliseconds / 1000
        expectFields(
            console.info(), "rdb_last_save_time:\(start) rdb_last_bgsave_time_sec:-1 state_file_bytes:0 state_file_index:0")
        console.cluster.holds = { _, action in if case .publish = action { true } else { false } }
        console.expect(
            """
            BGSAVE => +Background saving started
            wait 2999
            SAVE => -ERR Background save already in progress
            BGSAVE => -ERR Background save already in progress
            """)
        expectFields(
            console.info(),
            """
            rdb_bgsave_in_progress:1 rdb_current_bgsave_time_sec:2 rdb_saves:0 current_save_keys_total:3 current_save_keys_processed:3
            """)
        console.cluster.holds = { _, _ in false }
        console.wait(1)
        console.wait(100)
        expectFields(
            console.info(),
            """
            rdb_bgsave_in_progress:0 rdb_current_bgsave_time_sec:-1 rdb_last_bgsave_time_sec:3 rdb_saves:1 current_cow_size:0
            rdb_changes_since_last_save:0 current_save_keys_total:0 current_save_keys_processed:0 rdb_last_save_time:\(start + 3)
            """)
        let file: StateFile = try #require(console.node.components.replication.store.newest)
        expectLines(
            console.takeLog().suffix(1), "state file through entry \(file.index): \(file.byteCount / 1024) KiB, 3 keys, 3… ms")
        // The newest file is current, so only its time changes.
        console.expect(
            """
            wait 1000
            SAVE => +OK
            LASTSAVE => :\(start + 4)
            wait 1000
            BGREWRITEAOF => +Background append only file rewriting started
            LASTSAVE => :\(start + 5)
            """)
        for (round, (command, reply)) in [("BGSAVE schedule", "saving"), ("BGREWRITEAOF", "append only file rewriting")]
            .enumerated()
        {
            console.cluster.holds = { _, action in if case .publish = action { true } else { false } }
            console.expect(
                "INCR a => :…\nBGSAVE => +Background saving started\nINCR a => :…\n\(command) => +Background \(reply) scheduled")
            console.cluster.holds = { _, _ in false }
            for _ in 0..<3 { console.wait(100) }
            expectFields(console.info(), "rdb_saves:\(3 + 2 * round) rdb_changes_since_last_save:0")
        }
    }

    @Test func saveDoesNotWaitForTheRetryAfterAFailure() throws {
        let console = try Console()
        console.cluster.refusesGrowingFiles = true
        for _ in 0..<2 { console.expect("SAVE => -ERR the state file could not be written: the disk is full") }
        console.cluster.refusesGrowingFiles = false
        console.expect("BGSAVE => +Background saving started\nwait 100")
        expectFields(console.info(), "rdb_saves:1 rdb_last_bgsave_status:ok storage_warning:")
    }

    @Test func debugReloadSavesUnlessItIsToldNotTo() throws {
        let console = try Console()
        for (command, saves) in [("RELOAD NOSAVE", 0), ("LOADAOF", 0), ("RELOAD MERGE NOFLUSH", 1), ("RELOAD", 2)] {
            console.expect("INCR a => :…\nDEBUG \(command) => +OK")
            expectFields(console.info("persistence"), "rdb_saves:\(saves)")
        }
        console.cluster.isDiskRunning = false
        console.expect("DEBUG RELOAD =>\n2> DEBUG RELOAD => -ERR another DEBUG RELOAD is in progress")
        try expectEqual(Bench().ask("DEBUG RELOAD"), "+OK")
    }

    @Test func leadershipIsTransferredOnlyByTheLeaderAndOnceAtATime() throws {
        let bench = try Bench()
        for command in ["KV.TRANSFER-LEADER", "KV.MEMBER ADD a:1"] {
            expectEqual(bench.ask(command), "-NOTLEADER no leader is known")
        }
        bench.follow()
        for command in ["KV.TRANSFER-LEADER 3", "KV.MEMBER REMOVE 3"] {
            expectEqual(bench.ask(command), "-NOTLEADER node 1 leads: ask it")
        }
        #expect(bench.ask("KV.TRANSFER-LEADER 1") == "+OK" && bench.ask("LOLWUT").contains("(node 2 of 3, rowing along)"))
        bench.lead()
        _ = (bench.takeLog(), bench.takeTurnRequest())
        #expect(bench.ask("KV.TRANSFER-LEADER 3") == "+OK" && bench.takeTurnRequest())
        expectLines(bench.takeLog(), "notice: transferring leadership to node 3, requested by 10.9.9.9:1")
        expectEqual(bench.ask("KV.TRANSFER-LEADER 1"), "-ERR a leadership transfer is already in progress")
    }

    @Test func aLeaderTransfersItsLeadershipInsteadOfRemovingItself() throws {
        let bench = try Bench()
        bench.lead()
        _ = (bench.takeLog(), bench.takeTurnRequest())
        #expect(bench.ask("KV.MEMBER REMOVE 2").fits("-TRYAGAIN this node is transferring leadership to node …: retry there"))
        #expect(bench.takeTurnRequest())
        expectLines(
            bench.takeLog(), "notice: transferring leadership to node … before removing this node, requested by 10.9.9.9:1")
        #expect(bench.ask("KV.MEMBER REMOVE 2").fits("-TRYAGAIN …") && bench.replica.raft.configuration.voters.count == 3)
    }

    @Test func memberChangesAreCheckedAndShownUntilTheyAreCommitted() throws {
        let bench = try Bench()
        bench.lead()
        bench.link(to: 1)
        bench.peer(1).release = Release(name: "0.1", semantics: [1, 2])
        bench.peer(1).clientAddress = ClientAddress(text: "10.0.0.1:6379")
        let longest: String = "!" + String(repeating: "a", count: 251) + "~:1"
        for address in ["a", ":1", "a:", "a:0", "a:65536", "0.0.0.0:1", "[::]:1", "*:1", "a\u{7F}:1", "a\t:1", "a" + longest] {
            #expect(bench.ask("KV.MEMBER ADD \(address)").fits("-ERR the address of a member must be …"), "\(address)")
        }
        #expect(bench.ask("KV.MEMBER ADD 10.0.0.1:6379").fits("-ERR node 1 serves clients at this address; …)"))
        expectEqual(bench.ask("KV.MEMBER ADD 10.0.0.3:7000"), "-ERR node 3 has this address already")
        _ = (bench.takeLog(), bench.takeTurnRequest())
        #expect(bench.ask("KV.MEMBER ADD \(longest)") == ":4" && bench.takeTurnRequest())
        expectEqual(bench.ask("KV.MEMBER REMOVE 3"), "-TRYAGAIN a membership change or an election is still in progress")
        bench.drainRaft()
        #expect(
            bench.ask("KV.MEMBER LIST").fits(
                "[[id :1 state voting address 10.0.0.1:7000 client 10.0.0.1:6379 release 0.1 knows :2 leads :0 linked :1 lacks :1] "
                    + "[id :2 state voting address 10.0.0.2:7000 … leads :1 linked :1 lacks :0] "
                    + "[id :3 state voting address 10.0.0.3:7000 client '' release '' knows :0 leads :0 linked :0 lacks :1] "
                    + "[id :4 state joining address \(longest) … lacks :2]]"))
        bench.acknowledgeLog()
        bench.components.applier.applyCommitted()
        expectEqual(bench.ask("KV.MEMBER REMOVE 1"), "+OK")
        #expect(bench.ask("KV.MEMBER LIST").fits("[[id :1 state leaving … [id :4 state learning …"))
        expectLines(
            bench.takeLog(), "notice: a node at \(longest) is added, requested by 10.9.9.9:1",
            "notice: node 1 is removed, requested by 10.9.9.9:1")
        bench.follow(3)
        expectEqual(bench.ask("KV.MEMBER LIST").ranges(of: "lacks :-1").count, 4)
    }

    @Test func aRemovalThatWouldLeaveNoMajorityNamesTheMissingNode() throws {
        let bench = try Bench()
        bench.lead()
        bench.replica.linkChanged(to: NodeID(3), isConnected: false)
        #expect(
            bench.ask("KV.MEMBER REMOVE 1").fits(
                "-ERR without node 3 (unavailable now), the changed cluster would have no majority…"))
    }

    @Test func memoryDoctorReportsOnlyAboveItsThresholds() throws {
        let console = try Console()
        console.expect("SETRANGE a 4000000 a => :…\nMEMORY DOCTOR => This node uses too little memory for a useful report.…")
        console.ask("SETRANGE b 1300000 b")
        let used: Int = console.node.machine.usedMemory
        try #require(used >> 20 == 5)
        console.node.driverStatistics.residentBytes = 2 * used + 512 << 20
        console.expect("MEMORY DOCTOR => Nothing is wrong with this node's memory.…")
        console.node.driverStatistics.residentBytes += 1
        console.expect("MEMORY DOCTOR => The process occupies \((2 * used) >> 20 + 512) MiB for 5 MiB of data: …")
        console.node.driverStatistics.residentBytes = 0
        console.ask("PING", as: 3)
        let output: ByteBuffer = try #require(console.node.components.clients.table[2]).output
        output.append([UInt8](repeating: 0, count: 32 << 20))
        console.expect("MEMORY DOCTOR => Nothing is wrong …")
        output.append(byte: 0)
        console.expect("MEMORY DOCTOR => Client 10.9.9.9:2 has 32 MiB of replies waiting for it: it reads too slowly.…")
    }
}
