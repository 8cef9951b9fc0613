import CLinux
import Glibc

/// The file of a Unix socket that this process has bound. It outlives the socket unless it is removed.
package struct UnixSocketFile: Sendable {
    private let path: String
    /// The file's device and inode numbers, to detect that another process has replaced it.
    private let identity: [UInt64]?

    /// Binds a socket to `path`, replacing the file that a crashed process has left there.
    ///
    /// - Throws: `system`, also if the path is another kind of file or a process has bound it.
    package static func bind(_ path: String, permissions: UInt32) throws(PosixError) -> (file: Self, socket: BoundSocket) {
        let address: SocketAddress = try validate(path)
        if isAbandoned(address) { unlink(path) }
        let socket: BoundSocket
        do throws(PosixError) { socket = try BoundSocket(address) } catch {
            guard case .listen(_, let code) = error else { throw error }
            throw failure(path, code)
        }
        let file: UnixSocketFile = UnixSocketFile(path: path, identity: identity(of: path))
        // No client can connect before the socket listens, so the permissions apply to all of them.
        if chmod(path, mode_t(permissions)) != 0 {
            let code: Int32 = coracle_errno()
            file.remove()
            throw failure(path, code)
        }
        return (file, socket)
    }

    /// Checks for problems that would make `bind` fail, other than a running listener. Changes nothing.
    ///
    /// - Throws: `system`.
    @discardableResult
    package static func validate(_ path: String) throws(PosixError) -> SocketAddress {
        guard let address = SocketAddress(unixPath: path) else { throw failure(path, path.isEmpty ? ENOENT : ENAMETOOLONG) }
        var status: stat = stat()
        if lstat(path, &status) == 0 && status.st_mode & S_IFMT != S_IFSOCK {
            throw failure(path, EEXIST, hint: "the file there is not a socket; remove it or choose another path")
        }
        let directory: String = path.lastIndex(of: "/").map { String(path[...$0]) } ?? "."
        if access(directory, W_OK | X_OK) != 0 {
            throw failure(path, coracle_errno(), hint: "the directory \(directory) must exist and be writable")
        }
        return address
    }

    /// Removes the file, unless another process has replaced it.
    package func remove() {
        if UnixSocketFile.identity(of: path) == identity { unlink(path) }
    }

    private static func identity(of path: String) -> [UInt64]? {
        var status: stat = stat()
        return lstat(path, &status) == 0 ? [UInt64(status.st_dev), UInt64(status.st_ino)] : nil
    }

    /// A stream probe would also be refused by a starting node, which has bound its socket but does not listen yet. A datagram probe
    /// gets EPROTOTYPE from any bound stream socket.
    private static func isAbandoned(_ address: SocketAddress) -> Bool {
        let probe: Int32 = socket(AF_UNIX, Int32(SOCK_DGRAM.rawValue) | coracle_socket_flags(), 0)
        if probe < 0 { return false }
        defer { close(probe) }
        return address.withRaw { connect(probe, $0, $1) != 0 && coracle_errno() == ECONNREFUSED }
    }

    private static func failure(_ path: String, _ code: Int32, hint: String? = nil) -> PosixError {
        .system(operation: "listen on the Unix socket \(path)" + (hint.map { " (\($0))" } ?? ""), code: code)
    }
}

extension SocketAddress {
    /// Where the path begins in a `sockaddr_un`.
    private static let pathOffset: Int = MemoryLayout<sa_family_t>.size

    /// Nil if the path is empty or too long for a socket.
    package init?(unixPath path: String) {
        let length: Int = SocketAddress.pathOffset + path.utf8.count + 1
        if path.isEmpty || length > MemoryLayout<sockaddr_un>.size { return nil }
        var storage: sockaddr_storage = sockaddr_storage()
        storage.ss_family = sa_family_t(AF_UNIX)
        withUnsafeMutableBytes(of: &storage) { bytes in
            for (index, byte) in path.utf8.enumerated() { bytes[SocketAddress.pathOffset + index] = byte }
        }
        self.init(storage: storage, length: socklen_t(length))
    }

    /// The path of a Unix socket. Empty for the client's end of a connection.
    var unixPath: String {
        withUnsafeBytes(of: storage) { bytes in
            String(decoding: bytes.prefix(Int(length)).dropFirst(SocketAddress.pathOffset).prefix { $0 != 0 }, as: UTF8.self)
        }
    }
}
