/// Writes, verifies, transfers and installs state files, and trims the log.
struct FileComponents {
    let verifier: ReloadVerifier
    let sender: StateFileSender
    let compactor: LogCompactor
    let saver: StateFileSaver
    let installer: StateInstaller
    let fetcher: StateFileFetcher
    let digestRounds: DigestRounds
    let reclaimer: SpaceReclaimer

    init(_ context: NodeContext, _ replication: ReplicaComponents, _ snapshots: SnapshotComponents, applier: Applier) {
        verifier = ReloadVerifier(context, replication.disk, replication.replica, replication.scripts, replication.store)
        sender = StateFileSender(context, replication)
        compactor = LogCompactor(context, replication, sender, verifier)
        saver = StateFileSaver(context, replication, verifier, compactor)
        installer = StateInstaller(context, replication, snapshots, applier: applier, verifier: verifier, saver: saver)
        fetcher = StateFileFetcher(context, replication, saver, installer)
        digestRounds = DigestRounds(context, replication, installer)
        reclaimer = SpaceReclaimer(context, replication, saver)
    }
}
