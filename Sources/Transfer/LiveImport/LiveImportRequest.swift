import Client

/// `kvctl import --follow`.
package struct LiveImportRequest {
    let sources: [Address]
    let sourceAccess: Access
    /// A connection to the cluster, and the nodes to try when it breaks.
    let connection: Connection
    let servers: [Address]
    let skipsUnsupported: Bool

    package init(sources: [Address], sourceAccess: Access, connection: Connection, servers: [Address], skipsUnsupported: Bool) {
        (self.sources, self.sourceAccess, self.connection) = (sources, sourceAccess, connection)
        (self.servers, self.skipsUnsupported) = (servers, skipsUnsupported)
    }

    /// Follows the source until the cut-over, a signal or an error, and returns the exit code.
    package func run(compares: Bool, cutsOver: Bool, isJSON: Bool) throws(Failure) -> Int32 {
        let progress: LiveImportProgress = LiveImportProgress(isJSON: isJSON)
        defer { progress.clear() }
        let live: LiveImport = try LiveImport(self, progress: progress)
        var awaitsComparison: Bool = compares
        do throws(Failure) {
            try live.catchUp()
            progress.note("caught up with the source", event: "caughtUp")
            if compares { try LiveComparison.run(live) }
            awaitsComparison = false
            while !cutsOver { try live.step() }
            try CutOver(live).run()
        } catch {
            // Exit code 0 means that the comparison found no difference, and after a cut-over that the applications can switch.
            if error == .stopped && cutsOver {
                throw Failure("stopped by a signal before the cut-over; Redis still accepts writes")
            }
            if cutsOver || awaitsComparison || ![.stopped, .superseded, .importEnded].contains(error) { throw error }
            let advice: String = "; run the command again to resume. Keys don't expire until the cut-over or KV.IMPORT END"
            progress.note(error.message + (error == .stopped ? advice : ""), event: "stopped")
        }
        return 0
    }
}
