/// The workloads of a run. Each one generates the commands of one kind of client and checks the replies.
struct Workloads {
    let keys: KeyWorkload
    let expiry: ExpiryWorkload
    let parameters: ParameterWorkload
    let memory: MemoryWorkload
    let ballast: BallastWorkload
    let archive: ArchiveWorkload
    let generated: GeneratedWorkload
    let scanning: ScanWorkload
    let streaming: StreamingWorkload
    let readModes: ReadModeWorkload
    let composed: ComposedWorkload
    let sharded: ShardedWorkload
}
