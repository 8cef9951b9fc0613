import Base
import CLinux
import Glibc
import Node
import Posix

/// A node's certificates and secrets, as loaded from their files.
package struct Credentials: Sendable {
    var clients: (any TLSContext)?
    var peers: (any TLSContext)?
    /// The node proves its membership with the first, and accepts all.
    var secrets: [[UInt8]] = []
    /// Reasons why clients or peers will reject a certificate. The node still starts, because its clock may be corrected later; a
    /// reload is refused.
    package var problems: [String] = []
    /// Doubts about the files that prevent neither a start nor a reload.
    package var warnings: [String] = []

    /// A recorded handshake allows offline guessing, so secrets must be long.
    private static let secretBytesMin = 32
    private static let secretsMax = 4

    /// Reads the files.
    package init(_ options: SecurityOptions) throws(SecurityError) {
        if let files = options.files {
            clients = try files.load()
            if let problem = Credentials.dateProblem(clients?.certificate) { note(problem, files) }
        }
        if let files = options.peerFiles {
            let context = try files.load()
            if let problem = PeerAdmission.certificateProblem(
                of: context.certificate?.names ?? [], cluster: options.cluster, node: options.node)
            {
                let name = PeerAdmission.certificateName(cluster: options.cluster, node: options.node)
                throw SecurityError(
                    "the certificate in \(files.certificate ?? "") \(problem): it needs the subjectAltName URI:\(name)")
            }
            if let problem = Credentials.dateProblem(context.certificate) ?? Credentials.trialHandshakeProblem(context) {
                note(problem, files)
            }
            peers = context
        }
        if let path = options.secretPath {
            secrets = try secretLines(of: path)
            if secrets.count > Credentials.secretsMax || secrets.contains(where: { $0.count < Credentials.secretBytesMin }) {
                throw SecurityError(
                    "\(path) must have 1 to \(Credentials.secretsMax) lines of at least \(Credentials.secretBytesMin) characters; "
                        + "generate one with 'head -c 32 /dev/urandom | base64'")
            }
            acceptOtherReadings(of: path)
        }
    }

    /// The node keeps using its first line exactly as it is, because its peers may accept nothing else. It also accepts
    /// each secret as another editor would have saved it, so a byte order mark can be removed one node at a time.
    private mutating func acceptOtherReadings(of path: String) {
        for line in secrets.map(SecretLine.init) {
            if let part = line.invisiblePart ?? (line.isUTF16 ? "the encoding UTF-16" : nil) {
                warnings.append(
                    "a secret in \(path) has \(part), which counts as part of the secret; keep the file identical on all nodes, or "
                        + "rotate to a clean secret (see the encryption guide)")
            }
            if line.visible.count < Credentials.secretBytesMin { continue }
            secrets += [line.visible, SecretLine.byteOrderMark + line.visible].filter { $0 != line.raw }
        }
    }

    /// The earliest expiry time of the certificates.
    var expiry: WallTime? { [clients, peers].compactMap { $0?.certificate?.notAfter }.min() }
    var authorityExpiry: WallTime? { [clients, peers].compactMap { $0?.authorityExpiry }.min() }

    private mutating func note(_ problem: String, _ files: TLSFiles) {
        let text = "the certificate in \(files.certificate ?? "") \(problem)"
        if !problems.contains(text) { problems.append(text) }
    }

    private static func dateProblem(_ certificate: Certificate?) -> String? {
        guard let certificate else { return nil }
        let now = SystemClock.wall()
        if certificate.notAfter < now { return "expired at \(timestamp(certificate.notAfter))" }
        return now < certificate.notBefore ? "is not valid before \(timestamp(certificate.notBefore))" : nil
    }

    /// Runs a handshake with itself, to find what another node with the same CAs would reject.
    private static func trialHandshakeProblem(_ context: any TLSContext) -> String? {
        let (there, back, plaintext) = (ByteBuffer(), ByteBuffer(), ByteBuffer())
        do throws(SecurityError) {
            let dialler = try context.session(.peer(isDialler: true), output: there)
            let acceptor = try context.session(.peer(isDialler: false), output: back)
            while !there.isEmpty {
                try acceptor.receive(there.view, into: plaintext)
                there.removeAll()
                try dialler.receive(back.view, into: plaintext)
                back.removeAll()
            }
            return nil
        } catch { return "fails a test handshake against this node's own CA (\(error))" }
    }
}
