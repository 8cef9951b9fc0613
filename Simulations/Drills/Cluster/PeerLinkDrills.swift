@testable import Simulator

/// Dialling, handshakes, keepalives, clocks and malformed frames.
final class PeerLinkDrills: PeerDialogueDrill, DrillSuite {
    static var exercises: [Exercise] { dialogues(texts) }

    private static let texts: KeyValuePairs<String, String> = [
        // The node with the larger id dials with a doubling delay, the other one after 5 s, and each failure is logged once.
        "dialling": """
        set id=2; watch dial info; start; 1 unreachable down | 1 dial; info can't reach node 1 at node1:1: down…
        after 20; 1 unreachable down; after 40; 1 dialled; 1 close; after 80; 1 unreachable gone | 3× 1 dial; info …: gone…
        after 160; 1 dialled; 1 frame 2 'why | 1 dial; 1 closed; error the node at node1:1 refused this one: why
        after 320; 1 dialled; 1 frame 2 'why; after 500 | 1 dial; 1 closed; 1 dial
        1 dialled; 1 authenticated; 1 hello | info linked with node 1, incarnation 100, at node1:1, authenticated by secret
        1 close; 1 unreachable why; after 20 | info the link to node 1 is closed; 2× 1 dial; info …: why…
        ignore info preVote; after 3860; 3 unreachable down; after 20; 3 dialled; 1 dialled | 2× 3 dial
        1b link; 3b link; 1 hello; 1c link; 1d dialled | 1b closed; 3 closed; 1 closed; 1d closed
        watch address; 3b frame 13 'announced-peer=new:1; 3b frame 13 'announced-peer=new:1 | 3 address new:1
        3b close; after 5000; 3 link | 3 dial; 3 address node3:1
        """,
        // A hello is accepted up to the limit of each field, and a refusal is logged once a minute.
        "hellos": """
        set clientPort=7 httpPort=8; start; 3 link versions=4; 3 close; show peer_frames_in peer_frames_out \
            | 3 clientAddress node:7; = 4 5
        3 link versions=5; ignore clientAddress listeners | 3 clientAddress node:7; 3 listeners http=node:8
        ignore preVote; 2 link protocol=5 name=~*63^20 size=1024 versions=1 known=0 index=max; 2 close
        2 link size=1025 | 2 closed; warning closed the link with from2: a frame of 1025 bytes is over the limit of 1024
        2 link name=x*65; 2 link name=^1F; 2 link name=x^7F; 2 link versions=0 | 4× 2 closed; 4× warning …its hello is malformed
        2 link term=over; 2 link index=over; 2 link voted=over; 2 link last=over; 2 link known=max \
            | 5× 2 closed; 5× warning …malformed
        2 connect; 2 heartbeat | 2 closed; warning …from2: its first frame was not a hello
        2 link protocol=3 size=40 \
            | 2 refusal peer protocol version 3 is too old, 4 is needed…; 2 closed; warning refused the peer at from2: …
        ignore warning; 2 connect; 2 frame 32 & 2 hello | 2 refusal …has no secret…; 2 closed
        2 connect; 2 bytes 22/1 3/1 'x*26; 2 connect; 2 bytes 22/1 4/1 'x*26 | 2 refusal …has no TLS…; 2× 2 closed
        2 connect; 2 authenticated; 2 hello from=3 | 2 refusal it claims to be node 3, but authenticated as node 2; 2 closed
        2 dialled; 2 hello from=3 | 2 refusal node 3 answers at the address of node 2…; 2 closed
        2 link incarnation=0; 2 link incarnation=1; 2 close | 2 refusal incarnation 0 is invalid; 2 closed
        3 silent; wait 499.999; 3b link incarnation=7 \
            | 3b refusal node 3 is already connected, as incarnation 100 at from3…; 3b closed
        wait 0.001; 3b link incarnation=7; 3b close | 3 closed
        watch warning; ignore refusal closed; pause 59499.999; 2 link protocol=3
        wait 0.001; 2 link protocol=3; 2 link protocol=3 | warning refused…
        watch closed; 3 link; 3 silent; 2 connect; wait 1; 63× 4 connect; 5 connect \
            | 5 closed; warning …from5: 64 other connections…
        after 4999 | 2 closed; warning closed a peer connection with from2: no hello within 5 seconds
        stall; start; 2 connect; 2 bytes 'x*4096; 2 bytes 'x; 3 dialled; 3 bytes 'x*1048576; 3 bytes 'x
        2,3 bytes 'x | 2,3 closed
        """,
        // A peer's impossible numbers neither stop a node nor keep it from starting.
        "impossibleNumbers": """
        follow; 3 voteReply tover yes; 3 accept over; 3 installReply over yes; 3 close; start
        wipe; follow; 3 close; 3 link incarnation=over; start | 3 closed; warning …its hello is malformed
        wipe; follow; start; 1 link last=5 | 1 refusal …; 1 closed; warning refused…
        """,
        // A damaged frame closes its link, and a Raft message that no member could have sent is ignored.
        "frames": """
        follow; 3 heartbeat tover; 3 append t2 over/1; 3 append t2 1/3; 3 append t2 1/1 3:; 3 append t2 1/1 2: 1:
        3 install t2 over/1; 3 install t2 5/3; 3 readmit t2 over; 3 reject t2 over 1/1; 3 reject t2 1 2/1
        2 append 1/1 1:{2,1}; 2 append 1/1 1:{1,1}; 2 append 1/1 1:{0,1}; 2 append 1/1 1:{1+1}; 2 append 1/1 1:{1+2+2}
        2 append 1/1 1:{}; 2 append 1/1 1:{1,2,3} lastByte=32; 2 append 1/1 1:{1,2,3} lastByte=127
        2 append 1/1 1:{1,2,3,4,5,6,7,8+9,10,11,12,13,14,15,16}; 2 keepalive term=max index=max
        2 append max/1; 2 readmit t2 max; 2 reject t3 max max/1 | 2 reject 4611686018427387904 1/1; term 2; term 3
        2 frame 12 0/1 1 1; 3 frame 12 1/1 max max; 2 install max/3 | 2 logProbe yes 1/1; 2 stateFileRequest
        ignore closed; 3 heartbeat size=26; 3 link; 3 heartbeat size=24; 3 link; 3 voteReply 2 \
            | 3× warning …Raft message is malformed
        3 link; 3 append -2/1 1:; 3 link; 3 append 1/1 count=4000000000; 3 link; 3 frame 3 20/1 1 | 3× warning …is malformed
        3 link; 3 keepalive term=over; 3 link; 3 keepalive index=over; 3 keepalive | 2× warning …node 3: a keepalive is malformed
        3 link; 3 frame 12 2/1 1 1; 3 link; 3 frame 12 0/1 over 1; 3 link; 3 frame 12 0/1 1 1 0/1 | 3× warning …malformed
        3 link; 3 frame 10 1; 3 link; 3 frame 14 | warning …a busy keepalive is malformed; warning …the unknown type 14
        3 link; 3 frame 6 headerByte=9; 3 link; 3 frame 6 headerByte=10 | 2× warning …reserved bytes set
        3 link; 3 frame 6 headerByte=11; 3 link; 3 frame 6 headerByte=24 | 2× warning …reserved bytes set
        3 link; 3 heartbeat headerByte=12; 3 link; 3 hello | 2× warning …is unexpected
        3 link; 3 bytes 671088640 'x*20; 3 link; 3 bytes 671088641 'x*20 | warning …over the limit of 671088640
        watch closed; 3 link; 3 heartbeat t9 headerByte=16; 3 link; 3 bytes 22/1 3/1 'x*26 \
            | 2× 3 closed; warning …a marker was lost; warning …over the limit…
        2 append 1/1 1:{1,2,3,4,5,6,7,8,9,10,11,12,13,14,15}; 2 heartbeat tmax \
            | 2 accept 2; 2 heartbeatReply; term 4611686018427387904
        """,
        // A link is closed when it is silent for a second while the node runs, or when too much waits to be sent.
        "keepalives": """
        lead; ignore heartbeat; watch keepalive; 2 responsive; 2 keepalive clock=0; 3 silent
        after 250 | 2 keepalive index=2 links=2,3 echo=7 health; 3 keepalive index=2 links=2,3 health
        ignore keepalive; after 1000 | 3 closed; warning closed the link with node 3: received nothing for 1250 ms
        watch dial; after 3750; ignore dial | 3 dial
        wipe; lead; ignore append; 2 responsive; 3 silent; 3 proposals BLPOP.k.0; 2 accept 3
        after 750 | 3 closed; warning …nothing for 750 ms
        wipe; set timeout=1000; start; wait 10; watch keepalive; 2 silent; 2 link; after 250 | 3× 2 keepalive links=2
        ignore keepalive; pause 500.001; pause 500; after 1750 | 2 closed; warning …nothing for 2250 ms
        wipe; start; all link; 2 append t1 0/0 commit=1 1:version.3; watch keepalive | *
        after 250; ignore keepalive | all keepalive links=2,3 health
        wipe; set outputBytes=45; follow; 2 clogged; 2 heartbeat; 2 heartbeat
        2 heartbeat | 2 closed; warning closed the link to node 2: 90 bytes wait to be sent, over the limit
        """,
        // A node uses its own clock while a majority agrees within 100 ms, and otherwise the nearest time that a majority allows.
        "clocks": """
        set timeout=100000; follow; watch notice; wait 1000; 2 keepalive clock=100; show time | = 0
        2 keepalive clock=5000; 3 keepalive clock=100; show time; 3 keepalive clock=4000 delay=-26; show time | = 0; = 0
        3 keepalive clock=101 delay=-25; show time \
            | = 101; warning this node's clock is 101 ms behind the cluster's time, and is not used…
        3 keepalive clock=300 delay=50; show time; 3 keepalive clock=200 delay=500; show time | = 300; = 300
        3 keepalive clock=150 delay=50; show time; 3 keepalive clock=-300 delay=200; show time | = 200; = 0
        3 keepalive clock=0; after 10000 | notice this node's clock agrees with the cluster's time again
        2 keepalive clock=0; set clock=100; show time; set clock=107; show time | = 100; = 0
        set clock=9999; show storage_warning; set clock=10000; show storage_warning \
            | = …is 9999 ms ahead of…; = …is 10 s ahead of…
        set clock=-300; show time; set clock=0; all keepalive; all close; ignore warning notice preVote | = 0
        # A reading becomes less precise by a sixteenth of its age.
        pause 1600; set clock=200; show time; set clock=207; show time | = 200; = 0
        set clock=0; all link; 2 append 1/1 commit=2 wall=1100 1:a; show time storage_warning \
            | 2 accept 2; = 1100 the cluster's time is 1100 ms ahead…
        pause 1584; show storage_warning; pause 16; show time storage_warning log | = …1001 ms ahead…; = 1000  0..2
        # Without recent readings, the last agreed time counts.
        wipe; set timeout=500; start; 2 link; 2 keepalive clock=0; 2 keepalive; wait 2250; set clock=115; show time | = 115
        set clock=122; show time; set clock=50; show time | = 0; = 50
        # The clocks of learners don't count.
        wipe; set clock=0; follow; 2 append 1/1 1:{1,2,3+4}; 4 link; 2,4 keepalive clock=900; show time | 2 accept 2; = 0
        2 append 2/1 1:{2,3+1,4}; 2 keepalive clock=0; set clock=500; 2 keepalive clock=500; show time | 2 accept 3; = 0
        """,
    ]
}
