@testable import Simulator

/// Read rounds, leases and local reads, message by message.
final class ReadIndexDrills: PeerDialogueDrill, DrillSuite {
    static var exercises: [Exercise] { dialogues(texts) }

    private static let texts: KeyValuePairs<String, String> = [
        // Reads share numbered rounds, which go to the spare follower only after 4 ms or a lost link.
        "rounds": """
        lead; a: GET a; b: GET b; 3 read 7; 2 heartbeatReply | 2 heartbeat commit=2 round=1
        after 4 | 3 heartbeat commit=2 round=1
        3 heartbeatReply round=1; 2 heartbeatReply round=1 | a: null; 2 heartbeat commit=2 round=2
        a: INCR a; 2 accept 3 round=2 | 2 append 2/2 commit=2 round=2 2:a; 3 grant 7 2; a: 1; b: null
        3 read 8; 2 heartbeatReply round=3 | 2 heartbeat commit=3 round=3; 3 grant 8 3; 3 append 2/2 commit=3 2:a
        3 accept 3; 3 read 9 & 2 read 1; 3 read 10; 3 close; 3 link | 2 heartbeat commit=3 round=4; 3 append 3/2 commit=3 round=4
        3 accept 3 round=4; wait 5 | 2 grant 1 3
        a: GET a & 3 read 1; b: GET b & 3 read 2; 2 heartbeat t3 \
            | 2 heartbeat commit=3 round=5; term 3; 2 heartbeatReply; 2 read 1; 2 read 2
        2 grant 9 3; 2 grant 1 3; 2 grant 1 3; 2 grant 2 4; 3 read 3 | a: 1
        2 append 3/2 commit=4 3:b | 2 accept 4; b: 1
        a: GET a; 2 heartbeat t4; 2 close; 2 link | term 4; 2 read 3; 2 heartbeatReply; 2 read 4; 2 read 5
        2 timeoutNow; 2 voteReply yes | term 5; all vote …; all append 4/3 commit=4 5:
        all accept 5; 2 heartbeatReply round=6 | 2 heartbeat commit=5 round=6; a: 1
        wipe; set members=5; lead; a: GET a; 2 heartbeatReply round=1; 2 heartbeatReply | 2,3 heartbeat commit=2 round=1
        b: INCR b | 2 append 2/2 commit=2 2:b; 3 append 2/2 commit=2 round=1 2:b
        5 close; 4 heartbeatReply round=1 | 4 heartbeat commit=2 round=1; a: null
        wipe; set members=3 reads=1; follow; a: GET a; b: GET b | 2 read 1
        2 grant 1 1; 2 grant 2 1 | a:,b: null; 2 read 2
        wipe; lead; a: GET a; b: GET b; c: GET c; 2 heartbeatReply round=1; 2 heartbeatReply round=2 \
            | 3× 2 heartbeat …; a:,b: null
        """,
        // A leader renews its lease four times per period for a second, and relies on four fifths of each promise.
        "leases": """
        lead; ignore heartbeat; all responsive; a: KV.CONSISTENCY LEASE | a: OK
        a: GET a; 2 heartbeatReply round=1 | all lease 100 expiry=80; 2 heartbeat commit=2 round=1; a: null
        3 leaseReply expiry=201; show lease_held; 3 leaseReply expiry=80; 3 leaseReply expiry=1 | = 0
        a: GET a; 2 leaseRead 1; after 25; ignore lease | a: null; 2 grant 1 2; all lease 100 expiry=80
        b: GET b & a: GET a; 2 read 2 & 3 leaseRead 1 & 3 read 2 | 3 grant 1 2; all heartbeat commit=2 round=2
        2 heartbeatReply round=2; 2 heartbeatReply round=3 | a:,b: null; 2 heartbeat commit=2 round=3; all grant 2 2
        wait 54.999; a: GET a; wait 0.001; a: GET a; 3 leaseRead 3; 3 leaseRead 4 | a: null; 2 heartbeat commit=2 round=4
        2 heartbeatReply round=4; 2 heartbeatReply round=5 | a: null; 2 heartbeat commit=2 round=5; 3 grant 3 2; 3 grant 4 2
        wait 20; 3 leaseReply expiry=200; a: GET a; show lease_read_batches lease_read_fallbacks | a: null; = 5 4
        wait 974; watch lease; wait 100 | all lease 100 expiry=80
        3 leaseReply expiry=80; a: GET a; b: KV.TRANSFER-LEADER 2; show lease_held \
            | a: null; all lease …; b: OK; 2 timeoutNow; = 0
        ignore lease; after 500; 3 leaseReply expiry=80; show lease_held | 2 append 2/2 commit=2 2:; = 0
        2 accept 3; show lease_held; ignore append; 3 resyncing yes; show lease_held | = 1; = 0
        2 accept 4; b: CONFIG SET read-lease-ms 10; 2 accept 5; watch lease; after 25; after 5 | b: OK; 2,2,3,3 lease 10 expiry=8
        2 leaseReply expiry=8; b: CONFIG SET read-lease-ms 0; 2 accept 6; show lease_held; wait 10 | b: OK; = 0
        a: GET a; show lease_read_fallbacks | 2 heartbeat commit=6 round=6; = 4
        """,
        // A voter that has promised neither votes nor campaigns until the promise ends, except in a transfer.
        "promises": """
        set lostLeader=10; follow; 2 lease 201; 2 lease 200 expiry=9; 2 lease 1 expiry=1 \
            | 2 leaseReply expiry=9; 2 leaseReply expiry=1
        2 close; wait 199.999; 3 preVote t2 1/1; 3 vote t2 1/1 | 3 preVoteReply no; term 2; 3 voteReply no
        after 10.001 | 3 preVote t3 1/1
        3 lease 100 expiry=5; 2 link; 2 vote t3 1/1 transfer=1 | 3 leaseReply expiry=5; term 3; 2 voteReply yes
        2 lease 100 & 3 heartbeat t4; a: KV.CONSISTENCY LEASE; a: GET a | term 4; 3 heartbeatReply; a: OK; 3 leaseRead 1
        wipe; start; all link; 2 append t1 0/0 commit=1 1:version.4; a: KV.CONSISTENCY LEASE | *
        a: GET a | 2 read 1
        """,
        // A local read is served while the last applied refresh is younger than its bound.
        "localReads": """
        set timeout=100000; follow; a: KV.CONSISTENCY LOCAL 300; b: KV.CONSISTENCY LOCAL 40 | a:,b: OK
        a: GET a; wait 10; 2 grant 1 1; 2 grant 2 1; a: GET a | 2 read 1; 2 read 2; 2× a: null
        after 90; 2 grant 3 2; wait 199.999; a: GET a | 2 read 3; a: null
        wait 0.001; a: GET a; 2 append 1/1 commit=2 1:a; a: GET a | 2 read 4; 2 accept 2; 2 read 5; 2 read 6
        2 grant 4 2; 2 grant 5 2; 2 grant 6 2; b: GET a; after 20 | a:,a:,b: 1; 2 read 7
        # The bound ends between the dispatch of a read and the end of its turn.
        a: GET a & b: GET a & b: GET b & pause 20 | a: 1; 2 read 8
        a: GET a; 2 grant 8 2; 2 grant 7 2 | a: 1; b: 1; b: null; 2 read 9
        b: GET a & pause 20; 2 grant 10 2; show local_read_batches local_read_fallbacks leak | 2 read 10; b: 1; = 5 5 none
        2 close; 2 link; after 100; 2 grant 11 2 | 2 read 11
        c: SET t v PX 900000; 2 append 2/1 commit=3 1:t; after 100 | 2 proposals t; 2 accept 3; c: OK; 2 read 12
        2 grant 12 3 wall=5000; wait 50; a: PTTL t | a: 894850
        pause 59899; 2 grant 13 3; after 100; 2 grant 14 3; wait 300 | 2 read 13; 2 read 14
        a: KV.CONSISTENCY LOCAL 9000; 3 vote t2 3/1 transfer=1; wait 5001 | a: OK; term 2; 3 voteReply yes
        a: GET a; b: GET a; c: GET a | a: 1; b:,c: -CLUSTERDOWN…
        3 heartbeat | 3 heartbeatReply; 3 read 15
        """,
        // Local reads behind a suspended script stay in order, and the script's next quota passes a full window.
        "behindScript": """
        set scriptQuota=1000 proposalBytes=1 thrifty=0; lead; ignore busyKeepalive; a: KV.CONSISTENCY LOCAL 10 | a: OK
        a: GET a; 2 heartbeatReply round=1; b: EVAL for^20i^3D1,1500^20do^20end 0 | *
        all accept 3; a: GET a; a: GET a & pause 10 | all append 3/2 commit=3 2:…; all heartbeat commit=3 round=2
        all accept 4 | all heartbeat commit=4 round=2; a: null; b: null
        2 heartbeat t3; 2 grant 1 4; show local_read_fallbacks leak | term 3; 2 heartbeatReply; 2 read 1; a: null; = 2 none
        """,
    ]
}
