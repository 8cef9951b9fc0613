@testable import Simulator

/// Elections, leadership transfer and the rules after a data loss, message by message.
final class VotingDrills: PeerDialogueDrill, DrillSuite {
    static var exercises: [Exercise] { dialogues(texts) }

    private static let texts: KeyValuePairs<String, String> = [
        // A candidate counts only current answers, repeats only unanswered requests, and waits for its disk.
        "campaign": """
        set timeout=300 members=5; follow; watch notice
        after 300; show role | all preVote t2 1/1; = preCandidate
        2 preVoteReply t2 yes; 2 preVoteReply no; 3 preVoteReply no; 4 preVoteReply yes; 4 preVoteReply t3 yes
        2,3,4 voteReply yes; 2,3,4 close; 2,3,4 link | 4 preVote t2 1/1
        stall; 3 preVoteReply t2 yes; wait 40 | term 2
        2 preVote t3 9/1; resume | 2 preVoteReply no; all vote 1/1
        2 voteReply yes; 3 voteReply no; 4 voteReply t1 yes; 4,5 preVoteReply t3 yes; 3 vote 9/1 | 3 voteReply no
        3,5 close; 3,5 link | 5 vote 1/1
        after 340 | all preVote t3 1/1
        stall; 2,3 preVoteReply t3 yes; wait 400; resume | term 3; all vote 1/1
        5 voteReply yes; 2 voteReply no; after 800 | all preVote t4 1/1
        3 voteReply no; 5 voteReply yes
        4 voteReply yes; show leaderships | all append 1/1 commit=1 3:; notice leads term …; = 1
        all accept 2; a: GET a | 4,5 heartbeat commit=2 round=1
        2 vote t4 9/3; 2 preVote t4 9/3; 2 timeoutNow | 2 preVoteReply no
        wait 1; 2 heartbeatReply t4; show role vote timer | term 4; = follower 0 300
        2 timeoutNow; after 300 | term 5; all vote 2/3 transfer=1; all preVote t6 2/3
        2 voteReply yes; 2 preVoteReply t6 no; 3 voteReply yes; 2 timeoutNow | term 6; term 7; all vote 2/3 transfer=1
        after 300; 2 voteReply yes | all preVote t8 2/3
        3 voteReply yes; show leaderships | all append 2/3 commit=2 7:; notice leads term …; = 2
        """,
        // A voter protects a live leader, votes once and durably, and only for a log that is up to date.
        "votes": """
        set timeout=300; follow; 2 append t2 1/1 2:; 3 vote 9/2 transfer=1 | term 2; 2 accept 2; 3 voteReply no
        wait 299.999; 3 preVote t3 2/2; 3 vote t3 2/2 | 3 preVoteReply no
        pause 0.001 & 3 preVote t3 2/2; show timer | 3 preVoteReply t3 yes; = 30
        wait 10; 3 preVote 2/2; 3 preVote t3 1/2; 3 preVote t3 9/1; show timer | 3× 3 preVoteReply no; = 20
        3 vote t3 1/2; 3 vote 9/1; show timer | term 3; 2× 3 voteReply no; = 20
        stall; 3 vote 2/2; 2 vote 9/2; 2 preVote t4 9/2; show timer | 2 voteReply no; 2 preVoteReply no; = 300
        wait 10; resume; 2 preVote t4 2/2; show timer | 3 voteReply yes; 2 preVoteReply t4 yes; = 310
        after 310; 3 vote 2/2; show role | all preVote t4 2/2; 3 voteReply yes; = follower
        2 preVote t2 9/2; 2 vote t2 9/2; 2 heartbeat t2 round=1 | 2 preVoteReply no; 2 voteReply no; 2 heartbeatReply
        2 append t2 2/2 2:; 2 install t2 9/2; 2 timeoutNow t2; 2 lease t2 9 | 2 reject 2 0/0; 2 installReply 9 no
        stall; 3 vote t4 2/2; 2 vote t5 1/1; wait 300; resume | term 4; term 5; 2 voteReply no
        watch info; stall; 2 heartbeat t6; wait 10; resume; show timer \
            | term 6; 2 heartbeatReply; info follows node 2 in term 6; = 290
        2 heartbeat t7; 2 heartbeat | term 7; 2× 2 heartbeatReply; info follows node 2 in term 7
        3 vote t8 1/3 transfer=1; 3 heartbeat | term 8; 3 voteReply yes; 3 heartbeatReply; info follows node 3 in term 8
        stall; 3 heartbeat t9; after 300 | term 9; 3 heartbeatReply; info follows node 3 in term 9; all preVote t10 2/2
        """,
        // The end of the leader's link shortens two election timeouts, unless the leader returns.
        "lostLeader": """
        set timeout=300 lostLeader=10; follow; 3 close; 3 link; wait 20; show timer | = 280
        2 close; wait 5; 2 link; 3 preVote t2 1/1; show timer | 3 preVoteReply no; = 275
        after 275; show timer; 2 heartbeat | all preVote t2 1/1; = 300; 2 heartbeatReply
        2 close; 3 preVote t2 1/1; after 10; after 50; after 300 | 3 preVoteReply t2 yes; 3× 3 preVote t2 1/1
        2 link; 2 heartbeat; wait 295; 2 close; show timer | 2 preVote t2 1/1; 2 heartbeatReply; = 5
        3 vote t2 1/1; show timer | term 2; 3 voteReply yes; = 300
        2 link; 3 heartbeat; 3 close; 2 heartbeat t3; show timer | all heartbeatReply; term 3; = 300
        3 link; 2 close; after 10; 3 preVoteReply t4 yes | 3 preVote t4 1/1; term 4; 3 vote 1/1
        wipe; follow; 2 close; 3 timeoutNow; 3 voteReply yes; 3 heartbeatReply t3 | *
        show timer | = 300
        """,
        // A leader stays while a quorum answers or reports that it is busy, and refuses commands 5 s after that.
        "quorum": """
        lead; ignore heartbeat; wait 100; 3 heartbeatReply; wait 400; pause 50 & 2 busyKeepalive no
        wait 100; 2 busyKeepalive t1 no; 3 busyKeepalive yes; wait 399.999; show role | = leader
        wait 0.001; show role; 8× after 250 500 | = follower; 8× all preVote t3 2/2
        ignore preVote; 2 heartbeat t3; 2 preVoteReply t4 no; wait 5000; a: INCR a | term 3; term 4; 2 heartbeatReply
        wait 0.001; b: INCR b | a: closed; b: -CLUSTERDOWN…; warning closed 1 client…
        2 heartbeat & b: INCR b | 2 proposals a; 2 proposals b; 2 heartbeatReply
        watch preVote; 2 close; after 5 30; after 25 150; after 250 500 | 3× 3 preVote t5 2/2
        """,
        // A node that runs a script starts busy keepalives once per turn, and the leader's counts as a heartbeat.
        "busy": """
        set timeout=300; follow; wait 10; 3 busyKeepalive yes; 2 busyKeepalive no; 2 busyKeepalive t2 yes; show timer | = 290
        2 busyKeepalive yes; show timer; 3 silent; 3 link | 2 heartbeatReply; = 300; 3 closed
        a: EVAL return(1) 0 & a: EVAL return(2) 0; 2 append 1/1 1:return(1),return(2) | 2 proposals …; 2 accept 2
        ignore heartbeatReply; 2 heartbeat commit=2; watch heartbeatReply | 2 busyKeepalive no; a: 1; a: 2
        wipe; lead; ignore heartbeat; a: EVAL return(1) 0; wait 3; all accept 3 | all append …; all busyKeepalive yes; a: 1
        pause 400 & 2 keepalive; show role; pause 400 & 2 keepalive; show role | = leader; = follower
        wipe; start; all link; 2 append t1 0/0 commit=1 1:version.2; a: EVAL return(1) 0 | *
        2 append 1/1 commit=3 1:return(1) 1:version.3 | a: 1; 2 accept 3
        a: EVAL return(3) 0; 2 append 3/1 commit=4 1:return(3) | 2 proposals …; all busyKeepalive no; 2 accept 4; a: 3
        # The arriving bytes of a long frame from the leader count too.
        all bytes 9999 'x*1016; 3 bytes 'x
        2 bytes 'x; wait 49.999; 2 bytes 'x | 2 heartbeatReply
        wait 0.001; 2 bytes 'x | 2 heartbeatReply
        """,
        // The successor is told once, when it has the whole log, and writes wait until the transfer is given up.
        "transfer": """
        lead; ignore heartbeat; all responsive; wait 10; a: INCR a; 2 accept 3 | 2 append 2/2 commit=2 2:a; a: 1
        b: KV.TRANSFER-LEADER 3; 2 accept 3; a: INCR a | b: OK; 3 append 2/2 commit=3 2:a
        3 accept 3; 3 accept 3; b: KV.TRANSFER-LEADER | 3 timeoutNow; b: -ERR…in progress
        b: KV.MEMBER ADD x:1; b: KV.MEMBER REMOVE 1 | b: -TRYAGAIN a membership…; b: -TRYAGAIN…retry on the next leader
        2 close; 2 link; 2 accept 3; after 500 | 2 append 3/2 commit=3; 3 append 3/2 commit=3 2:a
        3 accept 4; b: KV.TRANSFER-LEADER; a: INCR a | a: 2; b: OK; 3 timeoutNow
        3 close; 2 accept 5 | 2 append 3/2 commit=4 2:a 2:a; a: 3
        3 link; b: KV.TRANSFER-LEADER 3 | 3 append 4/2 commit=5 2:a; b: -ERR no other node…
        3 accept 5; 3 responsive; wait 500; b: KV.TRANSFER-LEADER 3 | b: -ERR no other node…
        3 heartbeatReply; b: KV.TRANSFER-LEADER; 2 vote t3 5/2 transfer=1 | b: OK; 2 timeoutNow; term 3; 2 voteReply yes
        """,
        // The leadership moves to the voter that has reached the most voters for two seconds.
        "placement": """
        set members=5; lead; ignore heartbeat; watch notice; all responsive; 4,5 close; 2 keepalive links=1,2,3,9; wait 2500
        2 keepalive links=1,3,4; wait 1000; 2 keepalive links=1,3; wait 250; 2 keepalive links=1,3,4
        3 keepalive links=1,2,4,5,9,9,9,9,9,9,9,9,9,9,9; 3 keepalive links=9,9,9,9,9,9,9,9,9,9,9,9,9,9,9,9
        after 2250 | 3 timeoutNow; notice transferring leadership to node 3, which reaches 4 others…this one reaches 2
        after 2250 | 3 timeoutNow; notice transferring…
        """,
        // A restarted node neither votes nor acknowledges until it has met all peers, or for a second.
        "startUp": """
        follow; ignore heartbeatReply; start; 2 link; wait 200; 2 append 1/1 round=1 1: 1:; 2 append 1/1 1:
        watch heartbeatReply; 2 append 1/1; 2 install 1/1; 2 heartbeat round=2; 2 lease 9; 2 timeoutNow | 2× 2 heartbeatReply
        ignore heartbeatReply; 4× pause 199 & 2 heartbeat; after 4 | 2 accept 3
        start; 2 link; 2 install 1/1; 3 link | 2 accept 1
        start; 2 link; 2 append 3/1; 2 heartbeat t2; 3 link | term 2
        start; all link; wait 199.999; 3 preVote t3 3/1; wait 0.001; 3 preVote t3 3/1 | 3 preVoteReply no; 3 preVoteReply t3 yes
        set timeout=300; start; 2 link; 2 append 3/1; wait 799; 2 preVote t3 3/1; 2 vote 3/1 | 2 preVoteReply no; 2 voteReply no
        after 101 | 2 preVote t3 3/1
        wipe; watch notice; start | notice node 1, …; notice the data directory is empty…all 3 nodes have connected
        2 link; wait 3000; 2 preVote t1 0/0; 3 link; after 300 | 2 preVoteReply no; all preVote t1 0/0
        """,
        // A node stores what its peers have promised, and reminds them in its hello.
        "peerMemory": """
        lead; ignore append heartbeat; watch hello; 3 voteReply t1 yes; 3 installReply 7 no; 3 close; start
        3 link | 3 hello known=100 term=2 index=2 voted=2 last=2
        3 installReply 7 yes; ignore preVote; wait 250; start
        3 silent; 3 link incarnation=101; 3 frame 2 'no | 3 hello known=100 term=2 index=7 voted=2 last=2; 3 closed; error …
        3 link incarnation=102; 3 keepalive; start; 3 link | 3 hello known=100 …; 3 hello known=102 …
        ignore hello; wipe; follow; watch hello; 2 keepalive term=1 index=1; 2 keepalive term=2; 2 voteReply no
        2 close; 2 link | 2 hello known=100 term=1 index=1 last=1
        start; stall; 2 link; 3 link
        watch disk; sync | 2 hello …; disk write
        """,
        // A hello that remembers more than the disk holds starts a resync, and no other hello does.
        "dataLoss": """
        follow; 3 vote t2 1/1 transfer=1; start; 3 link known=-200 term=2 index=1 voted=2 | term 2; 3 voteReply yes
        2 link known=-200 term=1 index=9 voted=1; 2 close; 2 link known=0 term=9 voted=2; 2 close
        2 link known=-200 voted=2 | all closed; error node 2 reports that this node lost data: it had voted for node 2 in term 2…
        2 link known=-200 voted=2; show vote; 3 link known=-200 voted=3; show vote | all resyncing yes; term 3; = 3; = 3
        start; a: KV.STATUS | a: …it lost data before the last restart…
        wipe; follow; start; 2 link known=-200 term=1 index=2 \
            | 2 closed; error …acknowledged entry 2, and its log ends with entry 1…
        wipe; follow; start; 2 link known=-199 | 2 closed; error …has no record of incarnation…
        wipe; follow; start; 2 link known=-200 term=3 voted=1 | 2 closed; error …in term 3, and its directory ends in term 1…
        show vote; wipe; start; 2 link known=-1 | = 2; 2 closed; error …was empty, and this node has been a member before…
        wipe; start; watch notice; 2 link last=1; ignore notice \
            | 2 closed; notice its directory was empty, and the cluster has a log…
        wipe; start; 2 link; 2 close; 2 link last=1
        wipe; follow; start; 2 link; 2 append t3 1/1 commit=2 3:; 3 link known=-1 term=2 voted=1 \
            | term 3; 2 heartbeatReply; 2 accept 2
        3 close; 3 link known=-200 term=2 voted=3 | all closed; error …it had been in term 3…
        wipe; follow; 2 append t3 1/1 commit=2 3:; start; 3 link known=-1 | term 3; 2 accept 2; 3 closed; error …no record…
        wipe; follow; 3 close; 3 link known=50 | all closed; error …clock was set back…; error …no record…; exit 1
        start; 3 link known=-1; show standing | 3 resyncing yes; = returning
        wipe; follow; a: SAVE; wait 50; wipe log; start; show standing \
            | a: OK; error its log is missing…after entry 1. It does not…; = returning
        wipe; lead; 3 close; 3 link known=-1 term=max; show role | all closed; error …lost data…; = follower
        wipe; set damaged=1; watch notice; start | notice node 1, …; error its files were damaged, and are kept in 'aside'…
        wipe; set damaged=0 members=1; ignore notice; start; wait 500; a: SAVE; wait 50; wipe log | term 1; a: OK
        start; show standing | error its log is missing…after entry 2: continuing without them; = whole
        """,
        // A resyncing node serves and votes again only when the leader readmits it with a durable entry of its term.
        "resyncing": """
        start; 2 link last=1; 2 link last=1; a: INCR a; wait 200 | 2 closed; 2 resyncing yes
        2 vote t1 9/1; 2 timeoutNow; 2 append t2 0/0 1: 2:; 2 readmit 1 | term 1; term 2; 2 voteReply no; 2 accept 2
        stall; 2 append 2/2 2:; 2 readmit 3; 2 readmit over; resume; watch notice | 2 accept 3
        2 readmit 3; show vote; 2 readmit 3 | 2 proposals a; 2 resyncing no; notice this node has its state back…; = 2
        2 heartbeat round=1; 3 link known=-1 term=2 index=3; b: KV.STATUS | 2 heartbeatReply round=1; b: …standing whole]
        ignore notice; start; show standing | = whole
        """,
        // A leader does not count a resyncing peer until an entry that it appended afterwards is committed without it.
        "readmission": """
        lead; ignore heartbeat; 2 resyncing no; 2 resyncing t1 yes | all append 2/2 commit=2 2:
        2 accept 3; a: GET a; 2 heartbeatReply round=1; show commit | 3 heartbeat commit=2 round=1; = 2
        b: KV.TRANSFER-LEADER 2; b: KV.MEMBER REMOVE 3 | b: -ERR no other node…; b: -ERR without node 2 (unavailable now)…
        b: KV.MEMBER LIST | b: [[id 1 state voting …[id 2 state returning …[id 3 state voting …
        3 accept 3 round=1; 2 accept 3 | 2 readmit 3; a: null
        a: INCR a; wait 3; 2 accept 4; 2 resyncing no | all append 3/2 commit=3 2:a; a: 1
        3 accept 4; 2 resyncing yes; 2 resyncing yes; 3 accept 5; 3 accept 6 | all append 4/2 commit=4 2:; 2,3 append 5/2 …
        2 accept 5; wait 2; 2 accept 6 | 2 append 5/2 commit=6 2:; 2 readmit 6
        2 resyncing yes; 2 accept 7; 2 close; 2 link; show commit | all append 6/2 commit=6 2:; 2 append 7/2 commit=6; = 6
        2 accept 7; show commit | = 7
        wipe; follow; 2 resyncing yes; 2 timeoutNow; 3 voteReply yes | *
        all accept 2; 2 responsive; wait 500; show role | 2 readmit 2; = follower
        """,
    ]
}
