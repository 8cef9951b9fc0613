import Base
import Database
import Node

@testable import Simulator

/// A drill on two or three shards, by default of one node each. The hash tags `{0:}`, `{1:}` and `{2:}` name their shards.
class ShardDrill: Drill {
    let statusInterval: Nanoseconds = .milliseconds(1_500)

    override class func configure(_ options: inout RunOptions, _ random: inout RandomGenerator) {
        (options.shardCount, options.nodeCount, options.takesSnapshots) = (2, 1, false)
    }

    override func begin() throws(Violation) {
        for machine in machines { machine.harness.configure = { $0.parameters = [] } }
        try super.begin()
        wire.frames = []
    }

    /// After the last write of `finish`, single nodes skip the second until they confirm their feeds.
    override func write(at machine: Machine, bytes: Int = 10, within span: Nanoseconds? = nil) throws(Violation) {
        try super.write(at: machine, bytes: bytes, within: span)
        if world.options.nodeCount == 1 && machine === running.last { world.skip(.milliseconds(1_000), suspends: true) }
    }

    /// The leaders of shards 0 and 1. Most clients use `origin`, which is then a guest of `host`.
    var origin: Machine { leader(of: 0) }
    var host: Machine { leader(of: 1) }

    /// A connection whose login is confirmed, and which has sent these commands.
    func client(_ machine: Machine, _ commands: String..., on listener: ClientListener = .ordinary) throws(Violation) -> Terminal
    {
        let terminal: Terminal = try open(machine, listener)
        for command in ["ACL WHOAMI"] + commands {
            let reply: Reply = try terminal.ask(command)
            try require(!reply.isError, "\(command) fails with \(reply.plain)")
        }
        return terminal
    }

    /// Sends a command that must not be answered yet.
    func waiting(_ machine: Machine, _ command: String) throws(Violation) -> Terminal {
        let terminal: Terminal = try client(machine)
        try start(command, on: terminal)
        return terminal
    }

    func start(_ command: String, on terminal: Terminal) throws(Violation) {
        terminal.send(command)
        try terminal.expectNothing()
    }

    func transact(_ terminal: Terminal, _ commands: String..., gives pattern: String) throws(Violation) {
        terminal.send(["MULTI"] + commands + ["EXEC"])
        try terminal.expect("+OK")
        for _ in commands { try terminal.expect("+QUEUED") }
        try terminal.expect(pattern, within: promptly * 2)
    }

    func require<Value: Equatable>(_ found: Value, is expected: Value, _ what: String) throws(Violation) {
        try require(found == expected, "\(what): \(found), expected \(expected)")
    }

    func slot(_ key: String) -> Int { World.slot(of: Array(key.utf8)) }

    func move(_ tag: String, from source: Machine, to shard: Int) throws(Violation) {
        _ = try client(source, "KV.SHARD MOVE \(slot(tag)) \(shard)")
        try expect("the move of \(tag)", within: .milliseconds(500)) {
            leader(of: shard).node?.machine.shard?.record.slots.owner(ofSlot: slot(tag)) == ShardID(shard)
        }
        try wait(promptly * 2)
    }

    // MARK: links

    func link(_ one: Machine, _ other: Machine) throws(Violation) -> Link {
        guard let link = links(one, other).last else { throw Violation(.drill, "nodes \(one.id) and \(other.id) have no link") }
        return link
    }

    /// Delays what one node sends to another until the steps are done.
    func holding<Result>(_ sender: Machine, _ receiver: Machine, _ steps: () throws(Violation) -> Result) throws(Violation)
        -> Result
    {
        let link: Link = try link(sender, receiver)
        link.pipes[link.machines[0] == sender.index ? 0 : 1].isHeld = true
        let result: Result = try steps()
        if link.machines[0] == sender.index {
            simulation.network.setReading(link, enabled: true)
        } else {
            simulation.network.release(link.number)
        }
        return result
    }

    func frames(_ type: PeerFrameType, from sender: Machine) -> [PeerTap.Frame] {
        wire.frames.filter { $0.type == type && $0.from == sender.index }
    }

    /// Runs until the node sends such a frame, and forgets the earlier frames.
    @discardableResult
    func nextFrame(_ type: PeerFrameType, from sender: Machine, within span: Nanoseconds? = nil) throws(Violation) -> [UInt8] {
        wire.frames = []
        var searched: Int = 0
        try expect("a \(type) frame of node \(sender.id)", within: span ?? promptly) {
            defer { searched = wire.frames.count }
            return searched < wire.frames.count && !frames(type, from: sender).isEmpty
        }
        return frames(type, from: sender)[0].payload
    }

    /// How often the text occurs in each of `origin`'s frames that has it.
    func mentions(of text: String, in type: PeerFrameType) -> [Int] {
        let wanted: [UInt8] = Array(text.utf8)
        return frames(type, from: origin).map(\.payload).map { bytes in
            bytes.indices.count { bytes[$0] == wanted[0] && bytes[$0...].starts(with: wanted) }
        }.filter { $0 > 0 }
    }

    /// Adds a frame to what a node has sent.
    func inject(_ type: PeerFrameType, _ payload: [UInt8], from sender: Machine, to receiver: Machine) throws(Violation) {
        let (link, buffer): (Link, ByteBuffer) = (try link(sender, receiver), ByteBuffer())
        payload.withView { PeerFrame.encode(type, payload: $0, into: buffer) }
        receiver.harness.getsBadFrames = true
        simulation.network.transmit(buffer.view.array, on: link, from: link.machines[0] == sender.index ? 0 : 1)
        try wait(promptly)
    }

    func encoded<Number: FixedWidthInteger>(_ numbers: Number...) -> [UInt8] {
        numbers.flatMap { withUnsafeBytes(of: $0.littleEndian) { [UInt8]($0) } }
    }

    /// Starts a node, and waits until its shard serves the others.
    func revive(_ machine: Machine) throws(Violation) {
        try simulation.nodeDriver.start(machine)
        try elect()
        try wait(nodeOptions.dialRetryMax + promptly * 2)
    }
}
