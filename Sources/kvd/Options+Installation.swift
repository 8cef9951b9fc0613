import ArgumentParsing
import Glibc

/// The configuration file, and the end of the man page.
extension Options {
    static let configurationPath = Option<String>(
        "config", placeholder: "file", help: "A file with options, one 'name value' a line. The command line overrides it.")
    static let checkOnly = Flag("check", help: "Check the options and what they name, change nothing, and end.")

    static let installation = Installation(
        manualSections: [
            (
                "EXIT STATUS",
                "0 after an orderly stop or a passed check, 1 when the node can't start, 64 for wrong options, 74 when the disk failed."
            ),
            ("FILES", "The systemd service 'coracle' reads /etc/coracle/kvd.conf and keeps its data in /var/lib/coracle."),
            ("SEE ALSO", "kvctl(1), and the guides in share/doc/coracle of the installation."),
        ],
        configuration: ConfigurationFile(namedBy: configurationPath, beside: [checkOnly]) { path in
            guard let file = fopen(path, "re") else { return .failure(.init(String(cString: strerror(errno)))) }
            defer { fclose(file) }
            var bytes = [UInt8](repeating: 0, count: ConfigurationFile.bytesMax + 1)
            let count = fread(&bytes, 1, bytes.count, file)
            return ferror(file) == 0 ? .success(Array(bytes[..<count])) : .failure(.init(String(cString: strerror(errno))))
        })
}
