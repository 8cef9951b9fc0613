import ArgumentParsing
import Differential
import Glibc

/// What is compared with Redis.
enum Mode: String, CaseIterable, ArgumentValue {
    /// The state machine in this process.
    case direct
    /// One node.
    case node
    /// A cluster of three, with commands sent to all nodes in rotation.
    case cluster
    /// Three shards of three nodes, with each sequence on another node's ordinary port.
    case sharded
    /// No comparison: prints the digest of the state after each sequence.
    case digest

    var shards: Int { self == .sharded ? 3 : 1 }

    /// Nodes to start in each shard.
    var nodes: Int {
        switch self {
        case .direct, .digest: 0
        case .node: 1
        case .cluster, .sharded: 3
        }
    }
}

/// The parsed command line.
struct Request: Sendable {
    var options = SequenceOptions()
    var first = 0
    var sequences = 100
    var jobs = 1
    var mode = Mode.direct
    var peer: Address?
    /// Whether replies are altered on purpose, as a self-test.
    var isSelfTest = false
    var isJSON = false
    /// Whether several connections send commands.
    var isMultiClient = false
    var comparesSubkeyEvents: Bool = false

    /// The command line that runs one sequence again.
    func reproduction(_ number: Int) -> String {
        var text =
            "kvdiff --mode \(mode.rawValue) --seed \(options.seed) --first \(number) --sequences 1 --length \(options.length)"
        if let family = options.family { text += " --family \(family)" }
        if options.includesFieldDeadlines { text += " --field-ttls" }
        if let peer = options.newerPeer { text += " --newer-commands \(peer.rawValue)" }
        if isMultiClient { text += comparesSubkeyEvents ? " --subkey-events" : " --multi-client" }
        if isSelfTest { text += " --self-test" }
        return text
    }
}
