import ArgumentParsing
import Base
import Glibc
import Posix
import Synchronization

/// The TLS and login settings of this kvctl process. Every `Connection` uses them.
package struct Access: Sendable {
    var tls: (any TLSContext)?
    /// The name to verify in server certificates, instead of the host name.
    var serverName: String?
    /// The passwords are the readings of one password file (`SecretLine`), in the order in which they are tried.
    var login: (user: String, passwords: [String])?
    var verifiesServer: Bool = true
    /// Whether these are the settings of the options that begin with --redis-.
    var isForRedis: Bool = false

    private static let chosen = Mutex(Access())
    private static let chosenTimeout: Mutex<Nanoseconds> = Mutex(.milliseconds(5000))
    private static let origin: Mutex<(values: Values, tls: FileVersions, login: FileVersions)?> = Mutex(nil)

    /// Reloads the files that have changed, because a schedule or a mirror outlives certificates and passwords.
    static var current: Access {
        origin.withLock { origin in
            guard let values = origin?.values else { return }
            do throws(Failure) {
                if origin?.tls.haveChanged() == true, let tls = try context(values) { chosen.withLock { $0.tls = tls } }
                if origin?.login.haveChanged() == true, let login = try login(values) { chosen.withLock { $0.login = login } }
            } catch { Console.error("can't reload the credentials, so the earlier ones stay in use: \(error.message)\n") }
        }
        return chosen.withLock { $0 }
    }

    /// The time for a TLS handshake or a login, also with Redis.
    static var connectTimeout: Nanoseconds { chosenTimeout.withLock { $0 } }
    static let timeoutAdvice: String = ". If the server is only busy, raise --connect-timeout"

    /// Keeps only the password that a server has accepted, so that later connections cause no failed logins.
    static func keep(password: String) {
        chosen.withLock { if $0.login?.passwords.contains(password) == true { $0.login?.passwords = [password] } }
    }

    func tlsRole(for address: Address) -> TLSRole {
        let name: String = serverName ?? address.host
        return verifiesServer ? .client(serverName: name) : .unverifiedClient(serverName: name)
    }

    /// A hint to append to the error of a TLS handshake; empty if no option helps.
    func advice(for error: SecurityError) -> String {
        let prefix: String = isForRedis ? "--redis-tls" : "--tls"
        let other: String = isForRedis ? ", or skip the verification with --redis-tls-insecure" : ""
        return switch error.cause {
        case .wrongName: ". Give a name that it has with \(prefix)-server-name\(other)"
        case .untrustedCertificate: ". Check \(prefix)-ca-file\(other)"
        case .timeout: Access.timeoutAdvice
        default: ""
        }
    }

    /// An option with an environment variable as its fallback.
    private struct Setting {
        let option: Option<String>
        private let variable: String

        init(_ name: String, _ placeholder: String, _ help: String) {
            variable = "KVCTL_" + String(name.uppercased().map { $0 == "-" ? "_" : $0 })
            option = Option(name, placeholder: placeholder, help: "\(help) (or \(variable)).")
        }

        var inherited: String? { environment(variable) }
        func value(_ values: Values) -> String? { values[ifGiven: option] ?? inherited }
    }

    private static let user = Setting("user", "name", "User name to log in with")
    private static let password = Setting("password", "text", "Password; other local users can see it on the command line")
    private static let passwordFile = Setting("password-file", "file", "File whose first line is the password")
    private static let tlsFlag = Flag("tls", help: "Connect with TLS; every other TLS option implies it (or KVCTL_TLS=1).")
    private static let authorities = Setting("tls-ca-file", "file", "CA certificates to trust instead of the system's")
    private static let certificate = Setting("tls-cert-file", "file", "Client certificate for mutual TLS")
    private static let key = Setting("tls-key-file", "file", "Private key of the client certificate")
    private static let name = Setting(
        "tls-server-name", "name", "Name to verify in server certificates, instead of the host name")

    private static let timeout: Setting = Setting(
        "connect-timeout", "seconds",
        "Time for each TLS handshake and login, 5 by default; a TCP connection gets a third of it")

    package static let options: [any Declaration] = credentialOptions + [timeout.option]
    /// The options that apply only to Coracle.
    package static let credentialOptions: [any Declaration] = [
        user.option, password.option, passwordFile.option, tlsFlag, authorities.option, certificate.option, key.option,
        name.option,
    ]

    /// Loads the settings from options, the environment and files. Call it before opening any connection.
    package static func choose(_ values: Values) throws(Failure) {
        try chooseTimeout(values)
        let tlsFiles: FileVersions = FileVersions([authorities, certificate, key].map { $0.value(values) })
        origin.withLock { $0 = (values, tlsFiles, FileVersions([passwordFile.value(values)])) }
        let access = Access(tls: try context(values), serverName: name.value(values), login: try login(values))
        chosen.withLock { $0 = access }
    }

    /// The part of `choose` for a command that connects only to Redis.
    package static func chooseTimeout(_ values: Values) throws(Failure) {
        guard let text = timeout.value(values) else { return }
        guard let seconds = Double(text), (0.001...3600).contains(seconds) else {
            throw .usage("--connect-timeout takes a number of seconds from 0.001 to 3600, not '\(text)'")
        }
        chosenTimeout.withLock { $0 = Nanoseconds(UInt64(seconds * 1e9)) }
    }

    private static func context(_ values: Values) throws(Failure) -> (any TLSContext)? {
        let files = TLSFiles(
            certificate: certificate.value(values), key: key.value(values), authorities: authorities.value(values))
        if (files.certificate == nil) != (files.key == nil) {
            throw .usage("--tls-cert-file and --tls-key-file must be used together")
        }
        let isRequested = values[tlsFlag] || (environment("KVCTL_TLS") ?? "0") != "0"
        guard isRequested || files.certificate != nil || files.authorities != nil || name.value(values) != nil else { return nil }
        do throws(SecurityError) { return try files.load(trustsSystem: true) } catch { throw Failure(error.description) }
    }

    private static func login(_ values: Values) throws(Failure) -> (user: String, passwords: [String])? {
        var (text, path) = (values[ifGiven: password.option], values[ifGiven: passwordFile.option])
        if text == nil && path == nil { (text, path) = (password.inherited, passwordFile.inherited) }
        let name: String = user.value(values) ?? "default"
        if let path {
            if text != nil { throw .usage("give either a password or a password file, not both") }
            let line: SecretLine
            do throws(SecurityError) { line = SecretLine(try secretLines(of: path)[0]) } catch {
                throw Failure(error.description)
            }
            // The exact bytes go first: they are the password of a cluster that an earlier release created from this file.
            let readings: [[UInt8]] = line.raw == line.visible ? [line.raw] : [line.raw, line.visible]
            let passwords: [String] = readings.compactMap { String(validating: $0, as: UTF8.self) }
            if passwords.isEmpty { throw Failure("the password in \(path) is not UTF-8") }
            return (name, passwords)
        }
        if let text { return (name, [text]) }
        if user.value(values) == nil { return nil }
        throw .usage("--user requires a password: use --password-file, KVCTL_PASSWORD or --password")
    }
}

/// Nil if the variable is unset or empty.
private func environment(_ name: String) -> String? { getenv(name).flatMap { $0.pointee == 0 ? nil : String(cString: $0) } }
