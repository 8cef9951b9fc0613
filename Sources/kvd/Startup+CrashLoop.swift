import Base
import Node
import Posix
import Storage

extension Startup {
    /// Opens the node's apply marker, and reports if the node keeps crashing in the same log entry. The node starts regardless: it may
    /// have been given more memory or a corrected release.
    func openApplyMarker(in directory: DataDirectory) -> ApplyMarker? {
        let marker: ApplyMarker
        do throws(StorageError) {
            marker = ApplyMarker(memory: try directory.mapApplyMarker(byteCount: ApplyMarker.byteCount))
        } catch {
            logger.log(.warning, "\(error); this node will not be able to report a log entry that crashes it")
            return nil
        }
        if let loop = marker.noteStart() {
            logger.log(
                .error,
                "this node crashed or was killed \(loop.crashes) times while applying log entry \(loop.index), "
                    + (loop.command.map { "in the command \($0)" } ?? "outside of its commands")
                    + ". Retrying now. If it ran out of memory, give it more. If a majority of the nodes crashes there, stop all "
                    + "nodes and build a new cluster without this entry: 'kvctl --data NEW recover --to-index \(loop.index.previous) "
                    + "DIRECTORY...' (see the recovery guide)")
        }
        return marker
    }
}
