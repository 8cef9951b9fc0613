/// Handshakes, keepalives and the routing of frames. It is created last, because a frame can be for any component.
struct PeerComponents {
    let keepalives: Keepalives
    let handshake: Handshake
    let router: PeerRouter

    init(
        _ context: NodeContext, _ replication: ReplicaComponents, _ clients: ClientComponents, _ snapshots: SnapshotComponents,
        _ files: FileComponents, _ sharding: ShardComponents, raft: RaftDriver, memory: MemoryManager, view: NodeView,
        health: HealthExchange, shutdown: Shutdown
    ) {
        keepalives = Keepalives(context, replication, clients, files, view)
        handshake = Handshake(context, replication, snapshots, keepalives, sharding.directory.rollbacks.forgottenShards)
        router = PeerRouter(
            context, replication, clients, snapshots, files, sharding, keepalives: keepalives, handshake: handshake, raft: raft,
            memory: memory, health: health, shutdown: shutdown)
    }
}
