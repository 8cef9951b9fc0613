import ArgumentParsing
import Posix
import RESP

/// The TLS and login settings for a Redis server, which are separate from those for the Coracle cluster.
extension Access {
    private static let redisUser: Option<String> = Option("redis-user", placeholder: "name", help: "User name for Redis.")
    private static let redisPasswordFile: Option<String> = Option(
        "redis-password-file", placeholder: "file", help: "File whose first line is the password for Redis.")
    private static let redisTLS: Flag = Flag(
        "redis-tls", help: "Connect to Redis with TLS; every other --redis-tls option implies it.")
    private static let redisAuthorities: Option<String> = Option(
        "redis-tls-ca-file", placeholder: "file", help: "CA certificates to trust for Redis instead of the system's.")
    private static let redisCertificate: Option<String> = Option(
        "redis-tls-cert-file", placeholder: "file", help: "Client certificate for Redis.")
    private static let redisKey: Option<String> = Option(
        "redis-tls-key-file", placeholder: "file", help: "Private key of that certificate.")
    private static let redisName: Option<String> = Option(
        "redis-tls-server-name", placeholder: "name", help: "Name to verify in Redis's certificate, instead of the host name.")
    private static let redisInsecure: Flag = Flag(
        "redis-tls-insecure", help: "Don't verify Redis's certificate. An impostor could then get the password and the data.")

    package static let redisOptions: [any Declaration] = [
        redisUser, redisPasswordFile, redisTLS, redisAuthorities, redisCertificate, redisKey, redisName, redisInsecure,
    ]

    /// A hint to append to an error reply from Redis; empty unless Redis asks for a password.
    package static func redisAdvice(for reply: Reply?) -> String {
        reply?.errorCode == .noAuthentication ? " (the password for Redis goes into --redis-password-file)" : ""
    }

    package static func redis(_ values: Values) throws(Failure) -> Access {
        var access: Access = Access(
            serverName: values[ifGiven: redisName], verifiesServer: !values[redisInsecure], isForRedis: true)
        let files: TLSFiles = TLSFiles(
            certificate: values[ifGiven: redisCertificate], key: values[ifGiven: redisKey],
            authorities: values[ifGiven: redisAuthorities])
        if (files.certificate == nil) != (files.key == nil) {
            throw .usage("--redis-tls-cert-file and --redis-tls-key-file must be used together")
        }
        if values[redisInsecure] && files.authorities != nil {
            throw .usage("--redis-tls-insecure verifies nothing, so it takes no --redis-tls-ca-file")
        }
        if values[ifGiven: redisUser] != nil && values[ifGiven: redisPasswordFile] == nil {
            throw .usage("--redis-user requires --redis-password-file")
        }
        do throws(SecurityError) {
            if values[redisTLS] || values[redisInsecure] || files.certificate != nil || files.authorities != nil
                || access.serverName != nil
            {
                access.tls = try files.load(trustsSystem: true)
            }
            if let path = values[ifGiven: redisPasswordFile] {
                let line: SecretLine = SecretLine(try secretLines(of: path)[0])
                let readings: [[UInt8]] = line.raw == line.visible ? [line.raw] : [line.raw, line.visible]
                access.login = (values[ifGiven: redisUser] ?? "default", readings.map { String(decoding: $0, as: UTF8.self) })
            }
        } catch { throw Failure(error.description) }
        return access
    }
}
