import Base

/// Why a certificate, a secret or a connection is not accepted, in words for the operator.
package struct SecurityError: Error, Equatable, CustomStringConvertible {
    package let description: String
    package init(_ description: String) { self.description = description }
}

/// The PEM files of one side of TLS.
package struct TLSFiles: Equatable, Sendable {
    /// Its own certificate with the chain behind it, and its key. A client may have none.
    package var certificate: String?
    package var key: String?
    /// Those whose certificates are believed.
    package var authorities: String?

    package init(certificate: String?, key: String?, authorities: String?) {
        self.certificate = certificate
        self.key = key
        self.authorities = authorities
    }

    /// Reads the files.
    ///
    /// - Parameter trustsSystem: whether the system's authorities count where no file names any.
    /// - Throws: when a file is of no use, or the program was built without TLS.
    package func load(trustsSystem: Bool = false) throws(SecurityError) -> any TLSContext {
        #if TLS
            return try OpenSSLContext(self, trustsSystem: trustsSystem)
        #else
            throw SecurityError("this program was built without TLS; build it with 'swift build -c release --traits TLS'")
        #endif
    }
}

/// Which end of a connection a session is, and what it demands of the other one.
package enum TLSRole: Equatable {
    case server(needsCertificate: Bool)
    /// The server's certificate has to be for this name or IP address.
    case client(serverName: String)
    /// Both have certificates; whom these name is left to `PeerAdmission`.
    case peer(isDialler: Bool)
}

/// What a certificate says.
package struct Certificate: Sendable {
    /// The URIs among its alternative names.
    package var names: [String]
    package var notBefore: WallTime
    package var notAfter: WallTime
}

/// `TLSFiles` as they were when they were read. Sessions outlive it.
package protocol TLSContext: AnyObject, Sendable {
    /// This side's own.
    var certificate: Certificate? { get }
    /// A new session, which appends all that is to be sent to `output`. A client's first message is there at once.
    func session(_ role: TLSRole, output: ByteBuffer) throws(SecurityError) -> any TLSSession
}

/// TLS for one connection, from memory to memory. After an error it is of no use, and its output may have an alert that tells the other side why.
package protocol TLSSession: AnyObject {
    /// The handshake is done.
    var isEstablished: Bool { get }
    /// The other side has said that it sends nothing more.
    var hasInputEnded: Bool { get }
    /// The other side's certificate, verified.
    var otherCertificate: Certificate? { get }
    /// Takes bytes of the network, and appends the content of every record that is whole to `plaintext`: none waits inside.
    func receive(_ bytes: ByteView, into plaintext: ByteBuffer) throws(SecurityError)
    /// Encrypts 1 to `tlsRecordBytesMax` bytes.
    func seal(_ plaintext: ByteView) throws(SecurityError)
    /// Says that nothing more is sent.
    func endOutput()
}

/// Content of one record at most (RFC 8446, 5.1).
package let tlsRecordBytesMax = 16 << 10
