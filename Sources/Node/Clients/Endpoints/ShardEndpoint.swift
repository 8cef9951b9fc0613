import Base
import Database
import RESP

/// A shard as this node uses it: its own (`OwnShard`) or another (`ShardSession`). It executes what it is sent once, and in order.
protocol ShardEndpoint: AnyObject {
    /// Gets a reply that is not for the connection's output.
    typealias Completion = (ShardReply) -> Void

    var shard: ShardID { get }
    /// The number of the last item for the shard's log, and of the last one that the shard has applied.
    var lastNumber: UInt64 { get }
    var appliedThrough: UInt64 { get }
    /// The error while the shard refuses all commands, usually because it has had no leader for too long; otherwise nil.
    var outage: String? { get }
    /// Whether a reply with a just-popped element may be sent at once (`DeliveryLease`).
    var holdsDeliveryLease: Bool { get }

    /// The error if the shard can't take such a command now; otherwise nil.
    func refusal(bytes: Int, isWrite: Bool, mayGrow: @autoclosure () -> Bool) -> String?
    /// Whether a command of this size would have to wait in a queue. `ClientTable.capacityIsFree` follows a change.
    func isCongested(forBytes bytes: Int) -> Bool
    /// Decides how a new request is sent, given those of its connection that are in flight in this shard.
    func admit(_ request: Request, of connection: ClientConnection) throws(Refusal) -> Admission

    /// These two send a request. Without a completion, it takes its place in the connection's queue, and the client gets the reply.
    @discardableResult func write(_ request: Request, of connection: ClientConnection, then completion: Completion?) -> Dispatch
    func read(_ request: Request, of connection: ClientConnection, options: GuestReadOptions, then completion: Completion?)
    /// Sends a new request that was admitted as `poll`.
    func poll(_ request: Request, of connection: ClientConnection)
    /// Proposes an internal command that no client waits for.
    func propose(words: [[UInt8]])
    /// Reports that the replies of pending deliveries are sent (`DeferredConfirmations`).
    func confirm(deliveries: [UInt64])

    /// Call when the shard may store something for a connection, so that it is told when the connection closes.
    func noteState(of connection: ClientConnection)
    /// The same before a request that changes the connection's subscriptions.
    func noteSubscriber(_ connection: ClientConnection)
}

extension ShardEndpoint {
    func propose(_ command: InternalCommand, _ numbers: [UInt64]) {
        propose(words: [[command.rawValue]] + numbers.map { withUnsafeBytes(of: $0.littleEndian) { [UInt8]($0) } })
    }
}

/// How a shard takes a new request.
enum Admission: Equatable {
    /// Without its log.
    case read
    /// As a read, although it is a write (`Polls`).
    case poll
    case write
    case wait(Dispatch)
}

/// What a `ShardEndpoint.Completion` gets.
enum ShardReply {
    /// The bytes are valid only during the call.
    case reply(ByteView)
    /// A key of the read is locked or has moved. Only a command in the log can wait for that. A run also gets this for a bounce.
    case locked
    /// The write may or may not have been executed.
    case unknown

    /// Decodes the reply to a guest's read, which is empty for `locked`.
    init(ofRead bytes: ByteView) { self = bytes.isEmpty ? .locked : .reply(bytes) }

    var isLocked: Bool { if case .locked = self { true } else { false } }
}
