import Glibc
import Server

extension Startup {
    /// Fills in what CONFIG GET reports about the start-up options, under Redis's names. The data directory must exist.
    mutating func describeParameters() {
        let absolute: UnsafeMutablePointer<CChar>? = realpath(options.dataPath, nil)
        defer { free(absolute) }
        options.node.parameters += [
            ("dir", absolute.map { String(cString: $0) } ?? options.dataPath),
            ("loglevel", options.logLevel == .info ? "verbose" : Logger.name(of: options.logLevel)),
            ("logfile", logger.filePath ?? ""),
            ("io-threads", String(options.threadCount)),
        ]
        if let path = options.listeners.unixPath {
            options.node.parameters += [
                ("unixsocket", path), ("unixsocketperm", String(options.listeners.unixPermissions, radix: 8)),
            ]
        }
    }
}
