import CLinux
import Glibc

/// Operating system errors at start-up. Each description is one line for the operator: what failed, why, and what to do.
package enum PosixError: Error, Equatable, Sendable, CustomStringConvertible {
    /// The text is not a valid address.
    case address(text: String, reason: String)
    /// The address is valid, but looking up its host failed.
    case lookUp(host: String, reason: String)
    /// Listening on an address failed.
    case listen(address: String, code: Int32)
    /// Connecting failed for every address of a server.
    case connect([Refusal])
    /// The data directory, or something in it, can't be used.
    case directory(path: String, operation: String, code: Int32)
    /// Another process holds the data directory's lock.
    case directoryInUse(path: String, process: Int32?)
    /// The data directory's identity is missing, damaged or does not match.
    case identity(path: String, reason: String)
    /// Any other system call failed.
    case system(operation: String, code: Int32)

    /// A failed attempt to connect to one address.
    package struct Refusal: Equatable, Sendable {
        package var address: String
        package var code: Int32
    }

    package var description: String {
        switch self {
        case .address(let text, let reason):
            "\"\(text)\" is not a valid address: \(reason); use HOST:PORT, as in 127.0.0.1:7001 or [::1]:7001"
        case .lookUp(let host, let reason):
            "can't resolve '\(host)': \(reason)"
        case .listen(let address, EADDRINUSE):
            "can't listen on \(address): the port is in use; stop the process that uses it or choose another port"
        case .listen(let address, EADDRNOTAVAIL):
            "can't listen on \(address): this machine has no such address; use one of its own, 127.0.0.1 or 0.0.0.0"
        case .listen(let address, EACCES):
            "can't listen on \(address): not permitted; choose a port of 1024 or above"
        case .listen(let address, let code):
            "can't listen on \(address): \(errorText(code))"
        case .connect(let refusals):
            "can't connect to "
                + refusals.map { "\($0.address): \(errorText($0.code).lowercased())" }.joined(separator: ", ")
        case .directory(let path, let operation, let code)
        where operation == "make data directory" && (code == EACCES || code == EPERM || code == EROFS):
            "can't \(operation) \(path): \(errorText(code)); make its parent directory writable for this user, "
                + "or choose another directory with --data"
        case .directory(let path, let operation, let code):
            "can't \(operation) \(path): \(errorText(code)); \(directoryAdvice(code))"
        case .directoryInUse(let path, let process):
            "data directory \(path) is in use by \(process.map { "process \($0)" } ?? "another process"); "
                + "stop that process, or choose another directory with --data"
        case .identity(let path, let reason):
            "data directory \(path) can't be used by this node: \(reason)"
        case .system(let operation, let code):
            "can't \(operation): \(errorText(code))"
        }
    }
}

private let raiseDescriptorLimit: String =
    "raise the limit of open files (ulimit -n, LimitNOFILE or the system's fs.file-max) and start the node again"

/// Advice for the operator when a data directory can't be used.
private func directoryAdvice(_ code: Int32) -> String {
    switch code {
    case EACCES, EPERM, EROFS: "make it writable for this user, or choose another directory with --data"
    case ENOSPC, EDQUOT: "free space and start the node again"
    case EMFILE, ENFILE: raiseDescriptorLimit
    case ENOTDIR: "part of the path is a file; choose another directory with --data"
    default: "check the path given with --data"
    }
}

/// A disk operation that failed at run time. It ends the process.
package struct DiskFailure: Error, Equatable, Sendable, CustomStringConvertible {
    /// Path of the file.
    package var file: String
    /// The operation, such as "write" or "create".
    package var operation: String
    /// errno.
    package var code: Int32

    package init(file: String, operation: String, code: Int32) {
        self.file = file
        self.operation = operation
        self.code = code
    }

    /// Whether the file system is full, or a quota or a file size limit is reached.
    package var isOutOfSpace: Bool { code == ENOSPC || code == EDQUOT || code == EFBIG }

    /// The operation and its error, for failures that don't stop the node.
    var reason: String { "can't \(operation) \(file): \(errorText(code))" }

    package var description: String {
        if isOutOfSpace {
            return "no space left for \(file) (\(operation): \(errorText(code))); the node stops so that nothing acknowledged "
                + "is lost; free space and start it again"
        }
        if code == EMFILE || code == ENFILE {
            return "\(reason); the node stops because it has no file descriptor left; \(raiseDescriptorLimit)"
        }
        return "\(reason); the node stops because the disk's contents are unknown after a failed write or fsync; "
            + "check the disk and start it again"
    }
}

/// Advice for an error that is known only by its `errorText`. Nil unless the process ran out of file descriptors.
package func descriptorAdvice(for reason: String) -> String? {
    reason == errorText(EMFILE) || reason == errorText(ENFILE) ? raiseDescriptorLimit : nil
}

/// The system's text for an error number.
package func errorText(_ code: Int32) -> String { String(cString: strerror(code)) }
