import Base

/// Why a certificate, a secret or a connection is rejected, as a message for the operator.
package struct SecurityError: Error, Equatable, CustomStringConvertible {
    /// The failures for which a client has advice.
    package enum Cause: Sendable {
        case wrongName
        case untrustedCertificate
        case timeout
    }

    package let description: String
    package let cause: Cause?

    package init(_ description: String, cause: Cause? = nil) {
        self.description = description
        self.cause = cause
    }
}

/// The PEM files of one side of TLS.
package struct TLSFiles: Equatable, Sendable {
    /// The certificate followed by its chain, and the private key. Optional for a client.
    package var certificate: String?
    package var key: String?
    /// The trusted CA certificates.
    package var authorities: String?

    package init(certificate: String?, key: String?, authorities: String?) {
        self.certificate = certificate
        self.key = key
        self.authorities = authorities
    }

    /// Reads the files.
    ///
    /// - Parameter trustsSystem: whether to trust the system's CAs if no CA file is given.
    /// - Throws: if a file is unusable, or the binary was built without TLS.
    package func load(trustsSystem: Bool = false) throws(SecurityError) -> any TLSContext {
        #if TLS
            return try OpenSSLContext(self, trustsSystem: trustsSystem)
        #else
            throw SecurityError("this program was built without TLS; build it with 'swift build -c release --traits TLS'")
        #endif
    }
}

/// Which end of a connection a session is, and what it requires of the other end.
package enum TLSRole: Equatable {
    case server(needsCertificate: Bool)
    /// The server's certificate must match this host name or IP address.
    case client(serverName: String)
    /// Accepts any certificate. The name only tells the server which host is meant.
    case unverifiedClient(serverName: String)
    /// Both ends present certificates; `PeerAdmission` checks the names in them.
    case peer(isDialler: Bool)
}

/// The relevant fields of a certificate.
package struct Certificate: Sendable {
    /// The URIs among its subject alternative names.
    package var names: [String]
    package var notBefore: WallTime
    package var notAfter: WallTime
}

/// Loaded `TLSFiles`. Sessions may outlive it.
package protocol TLSContext: AnyObject, Sendable {
    /// This side's certificate.
    var certificate: Certificate? { get }
    /// When the trusted CAs stop vouching for that certificate, or for any; nil without a CA file.
    var authorityExpiry: WallTime? { get }
    /// Creates a session that appends its outgoing bytes to `output`. A client's first message is appended immediately.
    func session(_ role: TLSRole, output: ByteBuffer) throws(SecurityError) -> any TLSSession
}

/// TLS for one connection, without I/O. After an error it is unusable, and its output may hold an alert for the remote end.
package protocol TLSSession: AnyObject {
    /// The handshake is done.
    var isEstablished: Bool { get }
    /// The remote end has sent `close_notify`.
    var hasInputEnded: Bool { get }
    /// The remote end's verified certificate.
    var remoteCertificate: Certificate? { get }
    /// Takes bytes from the network and appends the content of every complete record to `plaintext`. No complete record stays
    /// buffered.
    func receive(_ bytes: ByteView, into plaintext: ByteBuffer) throws(SecurityError)
    /// Encrypts 1 to `tlsRecordBytesMax` bytes.
    func seal(_ plaintext: ByteView) throws(SecurityError)
    /// Sends `close_notify`.
    func endOutput()
}

/// The largest plaintext of one record (RFC 8446, 5.1).
package let tlsRecordBytesMax = 16 << 10
