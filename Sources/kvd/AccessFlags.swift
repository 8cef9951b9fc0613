import ArgumentParsing
import Commands
import Node
import Posix
import Server

/// `yes` or `no`, as in Redis's parameters.
enum Answer: String, CaseIterable, ArgumentValue {
    case yes, no
}

/// The access control options of `kvd`. Passwords come from files, because every user of the machine can see a command line.
enum AccessFlags {
    static let passwordFile = Option<String>(
        "requirepass-file", placeholder: "file",
        help: "A file with the initial password of the user 'default'. Ignored once the cluster has had users or a password set.")
    static let usersFile = Option<String>(
        "aclfile", placeholder: "file",
        help: "The ACL file for ACL LOAD and ACL SAVE. It also provides the initial users if no user or password was ever set.")
    static let protectedMode = Option<Answer>(
        "protected-mode", placeholder: "yes|no",
        help:
            "Refuse non-loopback clients while the user 'default' has no password. Defaults to the cluster's protected-mode "
            + "parameter, which is 'yes' unless an earlier release created the cluster.")

    /// Reads the files that the options name.
    static func read(_ values: Values, into access: inout AccessOptions) -> Options.Problem? {
        access.protectedMode = values[ifGiven: protectedMode].map { $0 == .yes }
        access.protectsNewCluster = true
        access.secret = (0..<4).flatMap { _ in withUnsafeBytes(of: SystemClock.entropy()) { Array($0) } }
        do {
            switch (values[ifGiven: passwordFile], values[ifGiven: usersFile]) {
            case (nil, nil): break
            case (let path?, nil): access.begin(withPassword: try password(in: path), commands: .standard)
            case (nil, let path?): try access.begin(withUsers: UsersFile.read(path), path: path, commands: .standard)
            default:
                return Options.Problem(
                    message: "use --requirepass-file or --aclfile, not both: the ACL file sets the password of 'default'")
            }
            return nil
        } catch {
            return Options.Problem(message: "\(error)")
        }
    }

    private static func password(in path: String) throws(UsersFile.Failure) -> [UInt8] {
        let lines = try UsersFile.read(path).split { $0 == 0x0A || $0 == 0x0D }
        guard lines.count == 1, lines[0].count <= 16384 else {
            throw UsersFile.Failure("use", path, "the password must be one line of 1 to 16384 bytes")
        }
        return Array(lines[0])
    }
}
