import Base
import Consensus
import Database
import DistributedSnapshot
import Node
import Restoring
import Storage

/// Why a run cannot start from a snapshot.
package enum StartingPointError: Error, Equatable, Sendable, CustomStringConvertible {
    /// Every node's part is needed, because Raft does not allow a node to forget its vote and its log.
    case partsMissing([NodeID])
    case inconsistentCut(String)
    case sharded

    package var description: String {
        switch self {
        case .partsMissing(let nodes):
            "every node's part is needed, and these are missing: " + nodes.map { "node \($0)" }.joined(separator: ", ")
        case .inconsistentCut(let problem): "the parts do not form a consistent cut: \(problem)"
        case .sharded: "the simulator can't resume the snapshot of a sharded cluster"
        }
    }
}

extension StartingPoint {
    /// Rebuilds the cluster of a snapshot, as if each node had crashed when it recorded its state. Frames that were in flight are
    /// delivered first (docs/internals/snapshot-restoring.md, "Running on from a cut").
    ///
    /// - Parameters:
    /// - log: the log options of the run's nodes.
    /// - random: the source of identity salts and file ids.
    package init(
        _ manifest: SnapshotManifest, _ parts: [SnapshotPartFile], log: LogOptions, random: inout RandomGenerator
    ) throws(StartingPointError) {
        if manifest.shardCount > 1 { throw .sharded }
        let parts = parts.sorted { $0.part.nodeIncarnation.node < $1.part.nodeIncarnation.node }
        let absent = manifest.parts.map(\.nodeIncarnation.node).filter { node in
            !parts.contains { $0.part.nodeIncarnation.node == node }
        }
        let missing = (manifest.missing.map(\.node) + absent).sorted()
        if !missing.isEmpty || parts.isEmpty { throw .partsMissing(missing) }
        for check in CutVerification(manifest, parts).checks {
            if let problem = check.problems.first { throw .inconsistentCut("\(problem) (\(check.name))") }
        }
        let nodes = parts.map(\.part.nodeIncarnation.node)
        let numbers = (1...(nodes.last?.rawValue ?? 1)).map { NodeID($0) }
        // Machines are numbered without gaps, so removed members get machines that stay off.
        gone = numbers.filter { !nodes.contains($0) }
        identities = numbers.map { NodeIdentity(clusterID: parts[0].header.clusterID, nodeID: $0, salt: random.next()) }
        files = numbers.map { _ in [:] }
        for part in parts {
            let place = Int(part.state.nodeIncarnation.node.rawValue) - 1
            files[place] = StartingPoint.directory(of: part, identities[place], log, fileID: max(1, random.next()))
        }
        let times = parts.flatMap { [$0.state.recordedAt, $0.state.time] }
        wall = times.max() ?? WallTime(microseconds: 0)
        frames = parts.flatMap(StartingPoint.frames)
        var entryTerm: Term = parts.reduce(.zero) { max($0, $1.state.termRuns.last?.term ?? $1.state.appliedTerm) }
        for frame in frames {
            guard let message = frame.payload.withView({ MessageCodec.decode($0, from: frame.from, to: frame.to) }),
                case .append(let append) = message.body
            else { continue }
            entryTerm = max(entryTerm, append.entries.last?.term ?? .zero)
        }
        let states: [State] = parts.map {
            State(node: $0.state.nodeIncarnation.node, appliedIndex: $0.state.appliedIndex, digest: $0.part.summary.stateDigest)
        }
        let committed: (from: LogIndex, terms: [Term]) = StartingPoint.committed(parts)
        let best = parts.max { $0.state.commitIndex < $1.state.commitIndex }
        groups = [
            Group(
                committedFrom: committed.from, committedTerms: committed.terms,
                knownBy: best?.state.nodeIncarnation.node ?? nodes[0], knownIn: best?.state.term ?? .zero, entryTerm: entryTerm,
                states: states,
                leaders: parts.filter { $0.state.role == .leader }.map { ($0.state.nodeIncarnation.node, $0.state.term) })
        ]
    }

    /// The terms of the entries known to be committed, as far back as the logs reach without a gap.
    private static func committed(_ parts: [SnapshotPartFile]) -> (from: LogIndex, terms: [Term]) {
        var index = parts.map(\.state.commitIndex).max() ?? .zero
        var terms: [Term] = []
        while index > .zero {
            let term = parts.lazy.filter { $0.state.commitIndex >= index }.compactMap { $0.state.logTerm(at: index) }.first
            guard let term else { break }
            terms.append(term)
            index = index.previous
        }
        return (terms.isEmpty ? .zero : index.next, terms.reversed())
    }

    // MARK: frames

    /// The frames in flight to a node that are still valid after a restart.
    ///
    /// Raft messages may arrive arbitrarily late, and their terms make that safe. So votes, appends, installs and their responses
    /// are resent. Everything else belongs to an incarnation that has ended. Read index requests are numbered per incarnation, so
    /// an old response could be mistaken for a new one. Commands and state file chunks belong to their sender's incarnation.
    private static func frames(to receiver: SnapshotPartFile) -> [Frame] {
        var frames: [Frame] = []
        let to = receiver.part.nodeIncarnation.node
        for (channel, content) in zip(receiver.part.summary.incoming, receiver.part.contents) {
            for bytes in SnapshotPart.frames(of: content) {
                guard let message = CutVerification.message(bytes, from: channel.from.node, to: to) else { continue }
                switch message.body {
                case .readIndexRequest, .readIndexResponse, .leaseRequest, .leaseResponse, .leaseReadRequest: continue
                default: break
                }
                let payload = Array(bytes.dropFirst(PeerFrame.headerBytes))
                frames.append(Frame(from: channel.from.node, to: to, type: .raft, payload: payload))
            }
        }
        return frames
    }

    // MARK: files

    /// Builds a node's data directory: a state file of what it had applied, the rest of its log, its term, vote and incarnation.
    private static func directory(
        of part: SnapshotPartFile, _ identity: NodeIdentity, _ options: LogOptions, fileID: UInt64
    ) -> [FileName: [UInt8]] {
        let directory = MemoryDirectory()
        directory.install(NodeIdentity.fileName, identity.encode())
        let state = part.state
        if state.appliedIndex > .zero {
            var header = part.header
            (header.kind, header.snapshot, header.fileID) = (.state, 0, fileID)
            let name = StateFileFormat.fileName(group: .first, index: state.appliedIndex)
            var stream = StateFileStream(part.machine, name: name, header: header)
            check(stream != nil, "a part's state has no other open view")
            while let actions = stream?.next(), !actions.isEmpty {
                for action in actions { directory.perform(action) }
            }
        }
        let log: WriteAheadLog = directory.createLog(of: identity, options: options)
        log.append(incarnation: state.nodeIncarnation.incarnation)
        if state.appliedIndex > .zero { log.restart(group: .first, after: state.appliedIndex, term: state.appliedTerm) }
        let hardState = HardState(term: state.term, vote: state.vote)
        log.append(
            RaftEffects.Persist(sequence: 1, hardState: hardState, entries: state.tail, commitHint: state.commitIndex),
            group: .first)
        log.seal()
        directory.write(log)
        return directory.files
    }
}
