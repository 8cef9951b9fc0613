import ArgumentParsing
import Posix
import Glibc

/// The configuration file, the environment and the last sections of the man page.
extension Options {
    static let configurationPath = Option<String>(
        "config", placeholder: "file",
        help: "A configuration file with one 'name value' per line. The command line and the environment override it.")
    static let checkOnly = Flag("check", help: "Validate the options, files and addresses, then exit without changing anything.")

    static let installation = Installation(
        manualSections: [
            (
                "EXIT STATUS",
                "0 after a graceful shutdown or a successful --check, 1 if the node can't start, 64 for invalid options, 74 after a disk failure."
            ),
            ("FILES", "The systemd service 'coracle' reads /etc/coracle/kvd.conf and keeps its data in /var/lib/coracle."),
            ("SEE ALSO", "kvctl(1), and the guides in share/doc/coracle of the installation."),
        ],
        configuration: ConfigurationFile(
            namedBy: configurationPath, beside: [checkOnly], hint: RedisOptionHints.hint
        ) { path in
            guard let file = fopen(path, "re") else { return .failure(.init(String(cString: strerror(errno)))) }
            defer { fclose(file) }
            var bytes = [UInt8](repeating: 0, count: ConfigurationFile.bytesMax + 1)
            let count = fread(&bytes, 1, bytes.count, file)
            return ferror(file) == 0 ? .success(Array(bytes[..<count])) : .failure(.init(String(cString: strerror(errno))))
        },
        environment: EnvironmentVariables(prefix: "KVD_", entries: processEnvironment()))

}
