@testable import Simulator

/// Membership changes and shutdowns, message by message.
final class MemberChangeDrills: PeerDialogueDrill, DrillSuite {
    static var exercises: [Exercise] { dialogues(texts) }

    private static let texts: KeyValuePairs<String, String> = [
        // A learner gets no requests for votes, rounds or leases, and is promoted once it has caught up in time.
        "adding": """
        lead; ignore heartbeat; watch notice address; all responsive; 2 frame 7 'client2:1
        a: KV.MEMBER ADD node3:1; a: KV.MEMBER ADD client2:1 | a: -ERR node 3 has this…; a: -ERR node 2 serves clients…
        a: KV.MEMBER ADD :1; a: KV.MEMBER ADD x*254:1; a: KV.MEMBER ADD x:65536; a: KV.MEMBER ADD x:0 | 4× a: -ERR the address…
        a: KV.MEMBER ADD x^20:1; a: KV.MEMBER ADD x^7F:1; a: KV.MEMBER ADD [::]:1 | 3× a: -ERR the address…
        a: KV.MEMBER ADD !~:1 \
            | a: 4; 2 append 2/2 commit=2 2:{1,2,3+4}; 4 address !~:1; notice …!~:1 is added…; notice node 4 joins at !~:1
        ignore notice address; a: KV.MEMBER ADD y:1; a: KV.MEMBER ADD !~:1 | a: -TRYAGAIN…; a: -ERR node 4 has this address…
        a: KV.MEMBER LIST \
            | a: …lacks 0] …lacks 1] …[id 4 state joining address !~:1 client  release  knows 0 leads 0 linked 0 lacks 3]]
        all accept 3; a: KV.MEMBER LIST; show addresses | a: …[id 4 state learning …; = node1:1,node2:1,node3:1,!~:1
        4 link; 4 responsive; a: KV.CONSISTENCY LEASE; a: GET a | 4 append 3/2 commit=3; a: OK; all lease …; 2 heartbeat …
        ignore lease; 4 heartbeatReply round=1; wait 4; 2 heartbeatReply round=1 | 3 heartbeat commit=3 round=1; a: null
        ignore append; 4 accept 2; wait 546; watch append; 4 accept 3; after 100 | 2,3 append 3/2 commit=3 2:{1,2,3,4}
        2 accept 4; show commit; 3 accept 4; show commit | = 3; = 4
        a: KV.MEMBER ADD x*253:1; 2,3 accept 5; 4 accept 5; 5 link | a: 5; 2,3 append …; 5 append 5/2 commit=5
        ignore append; wait 549; watch append; 5 accept 5; after 1 | 2,3 append 5/2 commit=5 2:{1,2,3,4,5}
        ignore append; a: KV.MEMBER ADD y:1; 2,3,4,5 accept 6; a: KV.MEMBER ADD y:1; 2,3,4,5 accept 7 | a: -TRYAGAIN…; a: 6
        6 link; 6 accept 7; 6 close; wait 150; 2,3,5 close; 2,3,6 link; 6 accept 7; wait 100; show log | = 0..7
        2 accept 7; wait 50; show log | = 0..8
        """,
        // A change needs a quorum that has answered, and the removed node is told only when its removal is applied.
        "removing": """
        lead; ignore heartbeat; 2 close; a: KV.MEMBER REMOVE 3 | a: -ERR without node 2 (unavailable now)…
        3 close; a: KV.MEMBER ADD x:1; a: KV.MEMBER REMOVE 1 \
            | a: -ERR without node 2 and node 3 (…; a: -ERR this node is the leader…
        all link; 3 accept 2; a: KV.MEMBER REMOVE 3; 2 accept 2 | all append 2/2 commit=2; a: -TRYAGAIN…
        a: KV.MEMBER REMOVE 4294967296; a: KV.MEMBER REMOVE -1; a: KV.MEMBER REMOVE 4 | 3× a: -ERR no such node…
        watch notice; a: KV.MEMBER REMOVE 3; wait 30 \
            | a: OK; 2 append 2/2 commit=2 2:{1,2}; notice node 3 is removed, requested by a:1
        a: KV.MEMBER LIST; a: KV.MEMBER HELP | a: …[id 3 state leaving …; a: [KV.MEMBER …ADD <host:port>…
        2 accept 3 | 3 removal 3; 3 closed; notice node 3 was removed from the cluster
        3 link; 3 dialled; 3 link to=2 | 3 removal 3; 2× 3 closed; 3 refusal it looks for node 2…; 3 closed; warning …
        a: KV.MEMBER REMOVE 1 \
            | 2 timeoutNow; a: -TRYAGAIN…to node 2: retry there; notice transferring leadership to node 2 before…
        ignore notice; 2 close; b: GET b; a: KV.MEMBER REMOVE 2; a: KV.MEMBER REMOVE 1 | b: null; a: OK; a: -ERR the last voter…
        4 link last=1; 4 link \
            | 4 refusal the directory of node 1 holds…; 4 closed; 4 refusal node 4 is not a member…; 4 closed; 2× warning …
        a: KV.MEMBER ADD x:1 | a: 4
        wipe; set members=14 ownHostBytes=253; lead; ignore append; a: KV.MEMBER ADD x:1; all accept 3 | a: 15
        a: KV.MEMBER ADD y:1; start; show addresses | a: -ERR a cluster has at most 15 members…; = hhhhhhhhhh:1,node2:1,…,x:1
        wipe; set members=2 ownHostBytes=254; lead; a: KV.MEMBER ADD x:1; show addresses | a: 3; = ,node2:1,x:1
        """,
        // A removal or a promotion leaves the other learners as they are, and no id is used twice.
        "learners": """
        follow; ignore heartbeat; 2 append 1/1 commit=2 1:{1,2,3+4,5,6}; 2 timeoutNow; all voteReply yes; all accept 3 | *
        a: KV.MEMBER REMOVE 6 | a: OK; 2 append 3/2 commit=3 2:{1,2,3+4,5}
        2 accept 4; a: KV.MEMBER REMOVE 3 | a: OK; 2 append 4/2 commit=4 2:{1,2+4,5}
        2 accept 5; a: KV.MEMBER ADD x:1 | 3 removal 3; 3 closed; a: 7; 2 append 5/2 commit=5 2:{1,2+4,5,7}
        2 accept 6; 5 link; 5 accept 6 | 5 append 2/1 commit=6 …
        after 1 100 | 2 append 6/2 commit=6 2:{1,2,5+4,7}
        """,
        // A request that has waited for an earlier command of its pipeline takes effect without further input.
        "pipelined": """
        lead; a: INCR a & a: KV.MEMBER REMOVE 1 | 2 append …
        2 accept 3 | a: 1; a: -TRYAGAIN…to node 2: retry there; 2 timeoutNow
        wipe; lead; a: GET a & a: KV.MEMBER REMOVE 1 | 2 heartbeat …
        2 heartbeatReply round=1 | a: null; a: -TRYAGAIN…to node 2: retry there; 2 timeoutNow
        wipe; lead; a: GET a & a: KV.TRANSFER-LEADER 3 | 2 heartbeat …
        2 heartbeatReply round=1 | a: null; a: OK; 3 timeoutNow
        wipe; lead; a: GET a & a: KV.MEMBER ADD x:1 | 2 heartbeat …
        2 heartbeatReply round=1 | a: null; a: 4; 2 append 2/2 commit=2 2:{1,2,3+4}
        """,
        // A node uses the newest configuration in its log, and returns to the previous one after a truncation.
        "configurations": """
        set timeout=300 ownHostBytes=0; follow; watch notice; 2 append 1/1 1:{1,2,3+4}; 4 link \
            | 2 accept 2; notice node 4 joins at logged4:1
        a: KV.MEMBER LIST \
            | a: [[id 1 state voting address logged1:1 …lacks -1] [id 2 state voting address node2:1 …leads 1 linked 1 lacks -1]…
        2 append t2 1/1 2: | term 2; 2 accept 2; 4 closed; notice node 4 is not a member according to this node's log
        ignore notice; 2 append 2/2 2:{2,3+1}; 2 timeoutNow; wait 400; a: KV.MEMBER ADD x:1 \
            | 2 accept 3; a: -NOTLEADER no leader is known
        2 append 3/2 2:{1,2,3+4}; after 300; 4 link; 4 preVoteReply t3 yes | 2 accept 4; all preVote t3 4/2
        2 preVoteReply t3 yes; 2 voteReply yes | term 3; all vote 4/2; all append 4/2 commit=1 3:
        2 accept 5; watch address; start; ignore address | 4 append 4/2 commit=5 3:; 4 address logged4:1
        wipe; follow; 2 append 1/1 1:{1,2}; start; all link; 2 timeoutNow; 2 voteReply yes \
            | 2 accept 2; term 2; 2 vote …; 2 append …
        # In a joint configuration, both sets of voters must agree.
        wipe; follow; 2 append 1/1 1:{1,2+4+1,3}; 2 timeoutNow; 2 voteReply yes | 2 accept 2; term 2; all vote …
        3 voteReply yes; 2 accept 3; show commit; 3 accept 3; a: KV.MEMBER ADD x:1 | all append …; = 1; a: -TRYAGAIN…
        a: INCR a; 3 accept 4; show commit | all append 3/2 …; = 3
        """,
        // A member counts as connected even if its link is older than the entry that adds it.
        "earlyLink": """
        follow; start; 4 link last=3; all link; 2 append 1/1 commit=3 1:{1,2,3+4} 1:{1,2,3,4}; 2 timeoutNow | *
        2,3,4 voteReply yes | 2,3,4 append 3/1 commit=3 2:
        2,3,4 accept 4; a: KV.TRANSFER-LEADER 4 | a: OK; 4 timeoutNow
        """,
        // A node without a leader links with nodes that its log does not list yet, if their logs are longer.
        "newerNodes": """
        set timeout=100000; follow; ignore warning refusal; 5 link last=2; 2 heartbeatReply t2 | 5 closed; term 2
        5 link last=1; 5 link last=2 incarnation=0; 5 link; 5 link last=2 to=2 | 4× 5 closed
        4,5 link last=2; 4 resyncing yes; 5 heartbeatReply t9; 5 heartbeat; 4 vote t9 9/9 transfer=1 | 5 heartbeatReply
        5 append 1/1 commit=2 2:{1,2,3+4}; 5 append 2/2 commit=3 2:{1,2,3+4,5} | 5 accept 2; 5 accept 3
        5 timeoutNow; 2 voteReply yes; 2 accept 4 | *
        4,5 accept 4; a: KV.MEMBER LIST | 4 readmit 4; a: …[id 5 state learning address logged5:1 …
        wipe; follow; 2 timeoutNow; 4 link last=2; 4 resyncing yes; 2 voteReply yes; 2 accept 2; a: KV.MEMBER ADD x:1 | *
        2,4 accept 3 | 4 readmit 3
        wipe; set members=4; follow; 2 append 1/1 commit=2 1:{1,2,3}; watch dial; wait 5001 | 2 accept 2; 4 closed
        2 heartbeatReply t2; after 5000; after 5000 | term 2; 2× 4 dial
        watch refusal hello; 4 dialled; 4 hello; 4 dialled; 4 frame 2 'no | 4 hello …; 4 closed; 4 hello …; 4 closed
        wait 10; 2 heartbeat; 2 heartbeatReply t3; after 5000 | 2 heartbeatReply; term 3; 4 dial
        4 dialled; 4 hello last=3; 4 heartbeat | 4 hello …; 4 heartbeatReply
        """,
        // A stopping node waits up to two seconds for its commands, its disk and a successor; a removed one does not wait.
        "stopping": """
        set timeout=9000; follow; watch notice; a: INCR a; stop | 2 proposals a; notice stopping: refusing new commands…
        wait 10; stop; 3 frame 9 cluster 1/4; after 1990; ignore notice | 3 closed; a: closed; exit 0
        wipe; follow; a: GET a; stop; stall; watch disk; 2 grant 1 1 | 2 read 1; a: null; disk write
        resume; ignore disk | a: closed; exit 0
        wipe; lead; watch info; stop; ignore info | 2 timeoutNow; info transferring leadership to node 2
        2 vote t3 2/2 transfer=1 | term 3; 2 voteReply yes; exit 0
        wipe; lead; all close; wait 4000; watch dial; stop; after 2000; ignore dial | exit 0
        wipe; follow; a: BLPOP a 0; 2 append 1/1 commit=2 1:a | *
        stop | 2 proposals incarnationEnds
        2 append 2/1 commit=3 1:incarnationEnds | 2 accept 3; a: closed; exit 0
        wipe; follow; slow: BLPOP a 0; 2 append 1/1 commit=3 1:a 1:RPUSH.a.x; ignore read | *
        stop; after 1000 | 2 proposals incarnationEnds
        wipe; follow; a: INCR a; 3 frame 9 cluster 2/4 | 2 proposals a; 3 closed; warning …a removal notice for another node
        2 frame 9 cluster 1/4 | 2 closed; error this node was removed from its cluster, as reported by from2…; a: closed; exit 0
        wipe; set members=1 timeout=300; start; wait 300; stop | term 1; exit 0
        """,
    ]
}
