import Base
import Testing

@testable import Node
@testable import NodeTestSupport
@testable import TestSupport

/// The frame of a volatile message, which nodes of different releases exchange.
@Suite struct VolatileFrameTests: ClientSuite {
    let bench: Bench

    @Test func aFrameHasTheKindTheChannelsLengthTheChannelAndTheMessage() throws {
        for line in ["KV.SET-PARAMETER volatile-channels v", "SUBSCRIBE v", "SSUBSCRIBE v"] { try bench.execute(line) }
        let link: PeerLink = bench.link(to: 1)
        send("PUBLISH v a;SPUBLISH v b", client())
        let frames: [[UInt8]] = bench.takeFrames(on: link).filter { $0.type == .message }.map(\.payload)
        expectEqual(frames, [Wire().byte(0).u32(1).raw("va").bytes, Wire().byte(1).u32(1).raw("vb").bytes])
    }

    @Test(arguments: [UInt32(1), 2]) func aChannelThatIsLongerThanItsFrameClosesTheLink(length: UInt32) {
        let link: PeerLink = bench.link(to: 1)
        bench.deliver(.message, Wire().byte(0).u32(length).raw("v").bytes, on: link)
        expectEqual(bench.hasClosed(link), length == 2)
    }
}
