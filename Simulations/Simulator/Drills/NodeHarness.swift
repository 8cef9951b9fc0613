import Base
import Node

/// What a drill sees of a node's effects, and how it replaces the driver's usual behaviour. It outlives the node's restarts.
final class NodeHarness {
    /// Changes the options at each start.
    var configure: ((inout NodeOptions) -> Void)?
    /// The result of reading or writing the ACL file.
    var usersFile: ((UsersFileJob) -> UsersFileJob.Outcome)?
    /// Whether the node may exit with any code, or refuse to start. It then stays down.
    var mayExit: Bool = false
    /// Whether the drill sends the node malformed peer frames.
    var getsBadFrames: Bool = false
    /// Whether new connections skip the check that the node's users are current.
    var confirmsUsers: Bool = true
    /// Sees the effects of each turn, before the driver executes them.
    var observe: ((NodeEffects) -> Void)?

    var log: [LogLine] = []
    /// By `HTTPRequestID`.
    var responses: [UInt64: (status: Int, body: String)] = [:]
    private(set) var settings: DriverSettings?
    private(set) var exitCode: Int32?

    func record(_ effects: NodeEffects) {
        log += effects.log
        for (id, response) in effects.answers { responses[id.rawValue] = (response.status.rawValue, response.body) }
        (settings, exitCode) = (effects.settings ?? settings, effects.exit)
        observe?(effects)
    }
}
