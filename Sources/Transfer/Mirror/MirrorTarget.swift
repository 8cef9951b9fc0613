import Base
import Client
import RESP

/// Checks that the target of a mirror may be written to.
enum MirrorTarget {
    static func checkRedis(_ side: MirrorSide, mustBeEmpty: Bool, _ progress: MirrorProgress) throws(MirrorError) {
        var libraries: Int = 0
        for link in side.links {
            let info: ServerInfo = try RedisEnd.describe(link)
            if info["role"] != "master" {
                let message: String = "\(link.name) is not a master"
                throw side.kind == .redis ? .fatal(message + "; give the address of the master") : .interrupted(message)
            }
            if let version = info["redis_version"], !RedisSource.canFollow(version: version) {
                throw .fatal("\(link.name) has version \(printable(version)), but the export needs 7.0 or newer")
            }
            warnOfEviction(link, info, progress)
            if !mustBeEmpty { continue }
            let list: Reply = try link.attempt("FUNCTION", "LIST")
            if list.isError, case .interrupted(let failure) = link.refusal(of: "FUNCTION LIST", list) {
                throw .interrupted(failure)
            }
            libraries = max(libraries, list.elements?.count ?? 0)
        }
        let keys: Int = mustBeEmpty ? try side.probedSizes().keyCount : 0
        if keys == 0 && libraries == 0 { return }
        throw .fatal(
            "\(side.name) is not empty: it has \(counted(keys, "key")) and "
                + "\(counted(libraries, "function library", "function libraries")). "
                + "--replace makes it equal to Coracle, and deletes everything that Coracle doesn't have")
    }

    static func checkCoracle(_ side: MirrorSide, source: MirrorSide, mustBeEmpty: Bool, _ progress: MirrorProgress)
        throws(MirrorError)
    {
        warnOfEviction(side.first, try side.first.info("memory"), progress)
        let keys: Int = mustBeEmpty ? try side.sizes().keyCount : 0
        if keys == 0 { return }
        throw .fatal(
            "\(side.name) is not empty: it has \(counted(keys, "key")). To continue a copy, add --replace. That makes it "
                + "equal to \(source.name), so it undoes every write that applications have made to it")
    }

    private static func warnOfEviction(_ link: MirrorLink, _ info: ServerInfo, _ progress: MirrorProgress) {
        if info.number("maxmemory") > 0 && info["maxmemory_policy"] != "noeviction" {
            progress.warnOnce("\(link.name) may evict keys, which only a resync copies again")
        }
    }

    /// An empty source is more likely a wrong address than a wish to empty the target.
    static func requireNoKeys(_ target: MirrorSide, source: MirrorSide, _ direction: MirrorCommand.Direction) throws(MirrorError)
    {
        let keys: Int = try target.probedSizes().keyCount
        if keys == 0 { return }
        let option: String = direction == .import ? "--follow" : "--server"
        throw .fatal(
            "\(source.name) has no keys, so the \(direction.rawValue) would delete \(counted(keys, "key")) from \(target.name). "
                + "Check \(option). If you do want that, run FLUSHALL there first")
    }

    /// A mirror that is started again doesn't know whether its source has lost its data since.
    static func requireMostKeysToStay(_ target: MirrorSide, sourceKeys: Int) throws(MirrorError) {
        let keys: Int = try target.probedSizes().keyCount
        if keys <= 2 * sourceKeys { return }
        throw .fatal(
            "the source has only \(counted(sourceKeys, "key")), so the copy would delete most of the \(keys) on \(target.name). If "
                + "the source has lost its data, import them. If you do want to delete them, run FLUSHALL there first")
    }

    /// Tries a write without effect, so that a refusal shows even if no key differs yet.
    static func checkWrites(_ side: MirrorSide, unusedKey: String) throws(MirrorError) {
        let link: MirrorLink = side.link(for: Array(unusedKey.utf8))
        let reply: Reply = try link.attempt("UNLINK", unusedKey)
        if reply.isError { throw link.refusal(of: "UNLINK", reply) }
    }
}
