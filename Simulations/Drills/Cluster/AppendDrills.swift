@testable import Simulator

/// Replication and the building of entries, message by message.
final class AppendDrills: PeerDialogueDrill, DrillSuite {
    static var exercises: [Exercise] { dialogues(texts) }

    private static let texts: KeyValuePairs<String, String> = [
        // A follower acknowledges what is durable, commits only what it knows to match, and hints where the logs may agree.
        "following": """
        follow; 2 append t6 1/1 2: 2: 3: 4: 4: 5: round=3 | term 6; 2 heartbeatReply round=3; 2 accept 7
        2 append 9/6 round=4; 2 append 7/6; 2 append 7/4 | 2 reject round=4 9 7/5; 2× 2 reject 7 6/4
        2 append 7/3; 2 append 7/2; 2 append 7/1; 2 append 2/1 | 2 reject 7 4/3; 2 reject 7 3/2; 2 reject 7 1/1; 2 reject 2 1/1
        watch disk; 2 append 0/0 commit=7 round=1 1: 2:; show commit log | 2 accept round=1 2; = 2 0..7
        stall; 2 append 3/2 3: 6: round=1; 2 append 4/3; show log | disk write; 2 heartbeatReply round=1; 2 accept 4; = 0..5
        2 append 5/6 6:; 2 append 4/3 6:; sync | 2 accept 5; disk write
        sync; 2 append 6/6 6:; 3 append t7 5/6 7:; sync | 2 accept 6; 2 accept 5; term 7; disk write; disk write
        3 append 5/6; show raft_durable_index | = 5
        ignore disk; resume; 3 heartbeat commit=9; show commit cache | 3 accept 6; 3 accept 5; 3 heartbeatReply; = 6 1:443
        3 append 5/6 6: | error entry 6 is committed here, but the leader, node 3, …; exit 1
        wipe; follow; 3 append t2 1/2 | term 2; error entry 1 is committed here, but the leader, node 3, …; exit 1
        """,
        // A leader steps back a term at a time, ignores stale rejections, and resends only after an election timeout.
        "probing": """
        set appendBytes=110 thrifty=0; follow; 2 append t4 1/1 1:a 2:b 2:c 4:d 4:e; 2 timeoutNow; 2 voteReply yes | *
        2 reject 5 1/1; 2 reject 6 7/1; 2 reject 6 5/3 | 2 append 4/2 commit=1 4:d 4:e 5:
        2 reject 4 4/2; 2 reject 3 2/0 | 2 append 3/2 commit=1 2:c 4:d; 2 append 0/0 commit=1 1:version.6
        2 accept 1; 2 accept 3; 2 reject 3 1/1; show commit | 2 append 1/1 commit=1 1:a 2:b; 2 append 3/2 commit=1 2:c 4:d; = 1
        2 reject 5 1/1; 2 accept 5 | 2 append 3/2 commit=1 2:c 4:d; 2 append 5/4 commit=1 4:e 5:
        after 50; wait 150 | 4× 2 heartbeat commit=1; 4× 3 heartbeat
        after 50 | 2 append 5/4 commit=1; 3 append 6/4 commit=1
        all accept 7; 2 accept 3; wait 25; a: INCR x; all accept 8 | all append 7/5 commit=7 5:x; a: 1
        after 25; wait 25.001; a: INCR x; all accept 9 | all heartbeat commit=8; all append 8/5 commit=8 5:x; a: 2
        3 close; 3 link; after 74.999 | 3 append 9/5 commit=9; 2 heartbeat commit=9; 3 heartbeat
        wipe; set appendBytes=100000; lead; 3 close; a: SET a v*65424; 2 accept 3; a: INCR b; 2 accept 4; a: INCR c | *
        3 link | 3 append 2/2 commit=4 2:a 2:b
        wipe; lead; 3 close; a: SET a v*65425; 2 accept 3; a: INCR b; 2 accept 4 | *
        3 link | 3 append 2/2 commit=4 2:a
        """,
        // The spare follower gets a batch after so many frames, 1.5 ms without a commit, or 24 ms.
        "thrift": """
        lead; ignore a: heartbeat; a: INCR a; 62× 2 accept last & a: INCR a | 63× 2 append …
        2 accept last & a: INCR a | 2 append 65/2 …; 3 append 2/2 …
        wipe; set batchFrames=3; lead; a: INCR a; wait 1; 2 accept 3 | 2 append 2/2 commit=2 2:a
        after 1.5; 3 accept 3; a: INCR b | 3 append 2/2 commit=3 2:a; 2 append 3/2 commit=3 2:b
        after 3; all accept 4 | 3 append 3/2 commit=3 2:b
        a: INCR c; 2 accept 5; a: INCR d; 2 accept 6 | 2× 2 append …
        a: INCR e; 2 accept 7 | 2 append …; 3 append 4/2 commit=6 2:c 2:d 2:e
        a: INCR f; 2 accept 8; 3 accept 7; after 1.5; 3 accept 8 | 2 append …; 3 append 7/2 commit=8 2:f
        a: INCR g; pause 23 & 2 accept 9; after 1; 3 accept 9 | 2 append …; 3 append 8/2 commit=9 2:g
        wipe; set members=5 batchFrames=2; lead; a: INCR a; 2,3 accept 3 | 2,3 append 2/2 commit=2 2:a
        a: INCR b | 2,3 append 3/2 commit=3 2:b; 4,5 append 2/2 commit=3 2:a 2:b
        """,
        // A preferred follower is replaced when it is four times as slow as usual (4 to 20 ms), or silent for 150 ms.
        "preference": """
        follow; ignore a: heartbeat; 2 timeoutNow; 3 voteReply yes; all accept 2 | *
        a: INCR a; wait 1; 3 accept 3; wait 2; 2 accept 3 | all append 2/2 …
        # The usual latency is now (7 * 5 + 1) / 8 ms.
        a: INCR b; wait 3; 2 accept 4; a: INCR c; a: INCR d | all append 3/2 commit=3 2:b
        after 15; 2 accept 5 | 2 append 4/2 commit=4 2:c+d
        3 accept 4; wait 1.5; 3 accept 5; wait 148.499; a: GET a | 3 append 4/2 …; 2 heartbeat commit=5 round=1
        wait 0.001; 3 heartbeatReply | 3 heartbeat commit=5 round=1
        3 heartbeatReply round=1; wait 150; a: GET a; all heartbeatReply round=2 | all heartbeat commit=5 round=2
        wipe; lead; a: INCR a; wait 19; all accept 3; a: INCR b; wait 3; 3 accept 4; a: INCR c | *
        after 17 | 3 append 4/2 commit=4 2:c
        wipe; lead; a: INCR a; 13× 2 accept last & a: INCR a; wait 3; 3 accept last; a: INCR b | *
        after 1 | 3 append 16/2 commit=16 2:b
        """,
        // Entries leave the cache by size, and a lagging peer gets them from the disk with one read at a time.
        "oldEntries": """
        set cacheBytes=238 spareCacheBytes=119 appendBytes=110; lead; ignore a: heartbeat; 2 responsive; 3 close
        a: INCR a; 2 accept 3; a: INCR b; 2 accept 4; a: INCR c; 2 accept 5; a: INCR d; 2 accept 6 | 4× 2 append …
        show cache; 3 link | = 5:238; 3 append 2/2 commit=6
        stall; watch disk; 3 accept 2; wait 5; 3 heartbeatReply | disk read
        3 reject 3 2/2; sync | 3 append 2/2 commit=6
        3 accept 2; wait 5; 3 accept 3; sync | disk read; disk read
        ignore disk; resume; 3 accept 4 | 3 append 3/2 commit=6 2:b; 3 append 4/2 commit=6 2:c 2:d
        3 accept 6; show cache leak; 3 close | = 6:119 none
        a: INCR a; 2× 2 accept last & a: INCR a; 2 accept last; 3 link; set unreadable=1 | *
        3 accept 6; wait 2; set unreadable=0; ignore error; after 288 | error …; error …; 3 append 6/2 commit=9
        # Until a state file replaces the unreadable log, a shutdown may take eight seconds.
        all close; stall; watch error info; stop; ignore closed; after 8000 | error stopping without a state file…; exit 0
        resume; wipe; ignore error info; lead; 3 close; a: INCR a; 3× 2 accept last & a: INCR a; 2 accept last; 3 link | *
        set unreadable=1; 3 accept 2; wait 5; set unreadable=0; stop; 2 heartbeatReply t3 | 2 timeoutNow; term 3
        wait 5; start; show log | exit 0; = 6..6
        """,
        // A peer that needs compacted entries is offered a state file, again after an election timeout.
        "offering": """
        set tailBytes=0; lead; ignore a: heartbeat; 2 responsive; 3 close; a: INCR a; 2 accept 3; a: SAVE; wait 50 | 2 append …
        a: SET b v*70000; 2 accept 4; a: INCR c; 2 accept 5; a: SAVE; wait 50; show log | 2× 2 append …; = 3..5
        3 link; 3 reject 4 1/1; 3 installReply 2 yes; 3 accept 2; after 250 | 2× 3 install 3/2
        wait 50; 3 installReply 3 no; after 250 | 3 install 3/2
        3 close; 3 link; 3 reject 3 1/1 | 2× 3 install 3/2
        3 accept 3; 3 installReply 5 yes | 3 append 3/2 commit=5 2:b
        3 resyncing yes; 2 accept 6; 3 reject 5 1/1; 3 reject 3 1/1 | all append 5/2 commit=5 2:; 3 append 3/2 …; 3 install 3/2
        3 installReply 5 yes | 3 append 5/2 commit=6 2:
        """,
        // A state file replaces a log that lacks its last entry, and otherwise only the log up to that entry.
        "installing": """
        set id=2; start; all link; 3 append t2 0/0 commit=3 1:version.6 1:{1,2,3+4} 2:a; a: SAVE; wait 50 | *
        copyStateFile; wipe; set id=1; follow
        2 install t2 3/2; 2 append 1/1 1:{1,2,3+4} 2:a 2:b | term 2; 2 stateFileRequest; 2 accept 4
        2 stateFile; show log commit raft_durable_index cache | 2 installReply 3 yes; = 3..4 3 4 4:119
        2 append 1/1 1: 2:a 2:b; 2 append 9/1; start; show log | 2 accept 4; 2 reject 9 3/2; = 3..4
        all link; 4 link; 2 install 4/2; 2 install 2/1; show commit | 2 installReply 4 yes; 2 installReply 2 yes; = 4
        wipe; follow; 2 append 1/1 1:{1,2} 1: 1:; 2 install t2 3/2 | 2 accept 4; term 2; 2 stateFileRequest
        2 frame 17 0 0 0; 2 install 3/2 | 2 installReply 3 no; 2 stateFileRequest
        2 stateFile; show log commit cache addresses | 2 installReply 3 yes; = 3..3 3 4:0 logged1:1,…,logged4:1
        3 vote t3 9/1 transfer=1; start; show log | term 3; 3 voteReply no; = 3..3
        # The file is durable even if the log is not.
        wipe; follow; 2 install t2 3/2; set logStalled=1; 2 append 1/1 1:{1,2,3+4}; 2 append 2/1 2:a 2:b | *
        2 stateFile; show raft_durable_index; set logStalled=0 | = 3; 2 installReply 3 yes; 2 accept 2; 2 accept 4
        """,
        // A state file closes exactly those clients whose commands it contains and the node has not applied.
        "lostReplies": """
        # Node 2 writes the file. The incarnation of node 1 will be the time of its start.
        set id=2; start; all link; 3 append t1 0/0 1:version.6 1: | *
        3 append 2/1 commit=3 owner=1 incarnation=1767225701050 1:a,b,c; a: SAVE; wait 50; copyStateFile; wipe | *
        set id=1; follow; a: INCR a; b: INCR b; c: INCR c & d: INCR d; e: INCR e; 2 append 1/1 commit=2 1:a | *
        2 install 3/1; 2 stateFile | 2 stateFileRequest; 2 installReply 3 yes; b:,c: closed; warning …
        """,
        // The leader announces the commit of a message only to nodes that still have a subscriber of its channel.
        "announcements": """
        lead; s: SUBSCRIBE c; 2 accept 3; 2 proposals SUBSCRIBE.c; 2 accept 4 | *
        a: PUBLISH c m; 2 accept 5 | 2 append 4/2 …; a: 2; s: [message c m]; 2 …commit=5
        2 proposals UNSUBSCRIBE.c first=2; 2 accept 6 | 2 append 5/2 …; 2 …commit=6
        a: PUBLISH c m; 2 accept 7 | 2 append 6/2 …; a: 1; s: [message c m]
        """,
        // A follower forwards within its window, and repeats what is not applied after a change of term or link.
        "forwarding": """
        set batchBytes=20 proposalBytes=86; follow; a: INCR a & a: INCR b & a: INCR c | 2 proposals a,b; 2 proposals c
        a: INCR d; a: SET e v*100; 3 close; 3 link; show proposals_waiting_bytes proposals_forwarded | = 262 3
        2 append 1/1 commit=2 1:a,b | 2 proposals d; 2 accept 2; 2× a: 1
        2 close; 2 link | 2 proposals c; 2 proposals d
        2 heartbeat t2 | term 2; 2 proposals c; 2 proposals d; 2 heartbeatReply
        2 append 2/1 commit=4 2:c 2:d | 2 proposals e; 2 accept 4; 2× a: 1
        3 append t3 4/2 commit=5 2:e; show leak | term 3; 3 proposals e; 3 accept 5; a: OK; = none
        """,
        // A leader with nothing to send replies in the turn that commits, and defers polling only while its window is full.
        "turns": """
        set window=2; lead; ignore append heartbeat; a: INCR a; show turns | = …
        2 accept 3; show turns | a: 1; = 1
        a: INCR a; a: INCR a; show defersPolling; a: INCR a; show defersPolling log turns | = false; = true 0..5 5
        stall; 2 accept 4; show turns log; 2 accept 5 & a: INCR a; show turns | a: 2; a: 3; = 2 0..6; = 2
        resume; watch append; a: INCR a; 2 reject 5 1/1; 2 reject 6 5/2 | 2 append 5/2 commit=5 2:a 2:a 2:a; 3 append 2/2 …
        """,
        // A node proposes what the others must know of its clients, and delivers a popped element only under its lease.
        "sessions": """
        set timeout=100000; follow; a: BLPOP k 0; 2 append 1/1 commit=2 1:k | 2 proposals k; 2 accept 2
        pause 14999.999; 2 append 2/1 commit=3 1:RPUSH.k.x | 2 read 1; 2 accept 3; 2 proposals deliveriesConfirmed; a: [k x]
        wipe; follow; a: BLPOP k 0; 2 append 1/1 commit=2 1:k; pause 15000 | 2 proposals k; 2 accept 2; 2 read 1
        2 append 2/1 commit=3 1:RPUSH.k.x | 2 proposals claimDelivery; 2 accept 3
        wipe; follow; a: BLPOP k 0; 2 append 1/1 commit=2 1:k | 2 proposals k; 2 accept 2
        2 close; 2 link; 2 append 2/1 commit=3 1:RPUSH.k.x | 2 proposals nodeReturned; 2 proposals claimDelivery; 2 accept 3
        start; all link; 2 append 3/1 commit=4 1:; 2 append 4/1 commit=5 1: | 2 proposals nodeReturned; 2 accept 4; 2 accept 5
        wipe; start; all link; 2 append t1 0/0 commit=1 1:version.3; a: TIME; 2 grant 1 1 | *
        b: INCR b; 2 append 1/1 commit=2 1:version.4; a: TIME; 2 grant 2 2 | 2 proposals b; 2 accept 2; 2 read 2; a: […]
        b: INCR b; b: INCR b | 2 proposals readTime,b; 2 proposals b
        """,
        // A leader takes each forwarded batch once, and tells its owner of the commit at once.
        "forwarded": """
        lead; 3 proposals t1 a; 3 proposals a,b; 3 proposals a,b; 2 accept 3 \
            | 2 append 2/2 commit=2 2:a,b; 3 append 2/2 commit=3 2:a,b
        3 accept 3; 3 proposals c first=3; 3 proposals c first=3; 3 proposals x incarnation=99 first=9 | 2 append 3/2 commit=3 2:c
        wait 3; 2 accept 4; 3 accept 4 | 3 append 3/2 commit=3 2:c; 3 append 4/2 commit=4
        3 proposals d incarnation=101 & 2 proposals e; 3 proposals d incarnation=101 | 2 append 4/2 commit=4 2:d+e
        2 accept 5; 3 accept 5; show leak | 2 heartbeat commit=5; 3 append 4/2 commit=5 2:d+e; = none
        a: INCR f; 2 accept 6; 2 proposals g first=2; 2 proposals h first=3 | 2× 2 append …; a: 1
        2 heartbeat t3; 2 proposals x; 2 timeoutNow; 2 voteReply yes; all accept 8 | *
        2 proposals g first=2; 2 accept 9; show leak | 2 append 8/4 commit=8 4:g; 2 heartbeat commit=9; = none
        3 proposals a owner=2 | 3 closed; warning closed the link with node 3: a frame of commands is malformed
        2 proposals | 2 closed; warning closed the link with node 2: a frame of commands is malformed
        """,
        // An entry collects batches up to its size limit while the window is full, and waits while too much is uncommitted.
        "entries": """
        set entryBytes=131 batchBytes=38 uncommittedBytes=317 sharedBytes=131; lead; ignore a: heartbeat; 3 close
        a: INCR a; a: INCR b; wait 2; a: INCR c; show log shared | 2 append 2/2 commit=2 2:a; = 0..3 false
        2 proposals d; show log shared | = 0..4 true
        2 proposals e first=2 & 2 proposals f first=3 & a: INCR g; show log | = 0..5
        2 proposals h,i,j,k,l,m first=4; a: INCR n; 2 proposals o first=10; a: INCR p; show log | = 0..5
        wait 1; 2 accept 3 | 2 append 3/2 commit=3 2:b+c+d 2:e+f+g
        2 accept 5 | 2 append 5/2 commit=5 2:h,i,j,k,l,m 2:n+p+o
        2 accept 7; show entries_proposed entry_bytes_proposed queue_max_usec replication_max_usec leak | = 5 553 2000 3000 none
        a: SET q v*400; 2 accept 8; a: SET r v PX 7; 2 accept 9 | 2 append 7/2 commit=7 2:q; 2 append 8/2 commit=8 2:r
        after 7; wait 5; 2 accept 10; wait 5 | 2 append 9/2 commit=9 2:time
        wipe; set members=1; start; wait 500; stall; a: INCR a; a: INCR b; a: INCR c; show log | term 1; = 0..3
        resume; show log commit | = 0..4 4
        """,
        // Large entries get buffers of a power of two, whose unused and free bytes are counted and bounded.
        "buffers": """
        set spareCacheBytes=0 sharedBytes=3000; follow; ignore accept heartbeatReply
        # An entry is 54 bytes longer than its key, and its buffer needs another 144.
        2 append 1/1 1:DEL.k*3898; set freeMemory=999999999; show shared poolBytes | = true 144
        2 append 2/1 1:DEL.k*3899 1:DEL.k*8946 1:DEL.k*2945; set freeMemory=999999999; show shared poolBytes | = false 11767
        2 heartbeat commit=5; set freeMemory=999999999; show poolBytes | = 28672
        2 append 5/1 1:DEL.k*3899; set freeMemory=999999999; show poolBytes; 2 heartbeat commit=6 | = 24719
        # The bound is 1/64 of the previous memory sample.
        set freeMemory=3145728; set freeMemory=999999999; show poolBytes | = 24576
        2× set freeMemory=996864; 2 append 6/1 1:DEL.k*8946; set freeMemory=999999999; show poolBytes | = 7384
        2× set freeMemory=1469376; 2 append 7/1 1:DEL.k*8946; set freeMemory=999999999; show poolBytes | = 10672
        2× set freeMemory=1572864; 2 append 8/1 commit=9 1:DEL.k*16000; set freeMemory=999999999; show poolBytes | = 12288
        # A forwarded batch of 3,000 bytes keeps its buffer of 32 KiB if the bound allows, and counts as 2,983 queued bytes.
        wipe; follow; 2× set freeMemory=1905152; a: SET k v*2944; set freeMemory=999999999; show poolBytes \
            | 2 proposals k; = 32751
        wipe; follow; 2× set freeMemory=1905088; a: SET k v*2944; set freeMemory=999999999; show poolBytes | 2 proposals k; = 4079
        2 clogged; b: SET b v*2944; c: MEMORY STATS; 2 clogged | c: …cluster.links 134055 …; 2 proposals b
        """,
        // A leader raises the cluster version once, to the newest that all members support.
        "version": """
        set protected=1 thrifty=0; start; 2 link versions=3; 3 link; 2 timeoutNow; 2 voteReply yes; ignore heartbeat | *
        all responsive; wait 10; all accept 1; wait 245 | all append 1/1 commit=1 1:version.3.1
        watch notice; all accept 2; ignore notice; wait 250 | notice the cluster has version 3: all nodes support it
        2,3 close; 2 link versions=7; 2 accept 2; wait 250; 3 link versions=4; 3 accept 2 | all append 2/1 commit=2
        after 250; all accept 3 | all append 2/1 commit=2 1:version.4
        3 close; 3 link versions=3 \
            | 3 refusal release r supports cluster versions up to 3, but this cluster has version 4…; 3 closed; warning …
        wait 1300; set versions=3; start \
            | error the cluster has version 4, but release own only supports versions up to 3…; exit 1
        wipe; start; all link; 2 append t1 0/0 commit=1 1:a; 2 timeoutNow; 2 voteReply yes | *
        all accept 2 | all append 2/2 commit=2 2:version.3
        wipe; set versions=4; start; all link; 2 append t1 0/0 1:version.6 1:a | term 1; 2 accept 2
        2 heartbeat commit=2 | 2 heartbeatReply; error the cluster has version 6…; exit 1
        wipe; set versions=6; follow; set shards=2; start; all link; 2 timeoutNow; 2 voteReply yes; all responsive | *
        all accept 2; wait 500 | warning the cluster is not sharded…
        wipe; start; all link; 2 timeoutNow; 2 voteReply yes; all responsive | *
        wait 10; all accept 1; wait 245 | all append 1/1 commit=1 1:shard.0.2.….1
        all accept 2 | all append 2/1 commit=2 1:version.6
        """,
        // A node exits rather than use the data of another shard.
        "otherShard": """
        set id=10001 members=1; start; wait 500; a: INCR a; a: INCR a; set shards=2 | term 1; a: 1; a: 2
        start | error this node's data belongs to an unsharded cluster: exiting…start it without --shards…; exit 1
        """,
    ]
}
