import Base
import Node
import Posix

/// The handshake on a protected port, without I/O: protocol detection, then TLS, then `PeerAdmission` for nodes.
final class Handshake {
    enum Origin {
        case accepted(local: SocketAddress)
        case dialled(NodeID?)
    }

    private enum Phase { case unknown, tls, admission, done }

    let socket: SocketID
    let purpose: SocketPurpose
    let address: SocketAddress
    var origin: Origin
    /// Grows in the order in which the TCP connections were established.
    var number: UInt64 = 0
    /// `.never` while the TCP connection is being established.
    private(set) var deadline: Instant = .never
    private(set) var timeLimit: Nanoseconds = Nanoseconds(0)
    /// The dialled name has further addresses to try.
    var hasAlternative: Bool = false
    /// Bytes from and to the socket.
    let input = ByteBuffer()
    let output = ByteBuffer()
    /// Once the handshake is done, the application bytes that followed it.
    let plaintext = ByteBuffer()
    var hasInputEnded = false
    /// The handshake is in a `HandshakeQueue`.
    var isQueued = false
    /// Reading from the socket is paused, to bound the buffered input.
    var isPaused = false
    private(set) var session: (any TLSSession)?
    private(set) var admission: PeerAdmission?
    private var phase = Phase.unknown

    init(_ socket: SocketID, purpose: SocketPurpose, address: SocketAddress, origin: Origin) {
        self.socket = socket
        self.purpose = purpose
        self.address = address
        self.origin = origin
    }

    var isDone: Bool { phase == .done }
    var isDialled: Bool { if case .dialled = origin { true } else { false } }
    /// No bytes have been received.
    var isSilent: Bool { input.passed + input.count == 0 }
    /// The remote address without its port.
    private(set) lazy var host = address.text.split(separator: ":", omittingEmptySubsequences: false).dropLast().joined(
        separator: ":")

    /// The input starts a TLS handshake, and no work has been done for it yet.
    var beginsTLS: Bool { phase == .unknown && PeerAdmission.beginsTLS(input.view) == true }

    func limit(to time: Nanoseconds, from start: Instant) {
        timeLimit = time
        deadline = start + time
    }

    /// Replaces the time limit with a longer one from the same start.
    func extendLimit(to time: Nanoseconds) {
        deadline = deadline + Nanoseconds(time.rawValue - timeLimit.rawValue)
        timeLimit = time
    }

    /// Advances as far as `input` allows.
    ///
    /// - Throws: the reason for the failure. `output` then holds the message for the remote end.
    func advance(_ options: SecurityOptions, _ credentials: Credentials) throws(SecurityError) {
        if phase == .unknown { try choose(options, credentials) }
        if phase == .unknown { return }
        if let session { try session.receive(input.view, into: plaintext) } else { plaintext.append(input.view) }
        input.consume(input.count)
        if phase == .tls && session?.isEstablished == true { phase = purpose == Purpose.peers ? .admission : .done }
        if phase == .admission { try admit(options, credentials) }
        if !isDone && input.passed > options.handshakeBytesMax {
            throw SecurityError("its handshake exceeds the limit of \(options.handshakeBytesMax) bytes")
        }
    }

    private func choose(_ options: SecurityOptions, _ credentials: Credentials) throws(SecurityError) {
        let mode = options.tls(on: purpose)
        let isPeer = purpose == Purpose.peers
        guard let isTLS = isDialled ? mode != .off : PeerAdmission.beginsTLS(input.view) else { return }
        if isTLS {
            guard mode != .off, let context = isPeer ? credentials.peers : credentials.clients else {
                throw refusal(PeerAdmission.lacksTLS)
            }
            let role = isPeer ? TLSRole.peer(isDialler: isDialled) : .server(needsCertificate: mode == .mutual)
            session = try context.session(role, output: output)
            phase = .tls
            return
        }
        if mode == .required || mode == .mutual { throw refusal("this port requires TLS") }
        guard let isAdmission = !isPeer ? false : isDialled ? true : PeerAdmission.begins(input.view) else { return }
        if isAdmission && options.peerSecret == .off {
            throw refusal(PeerAdmission.lacksSecret)
        }
        if isPeer && !isAdmission && options.peerSecret == .required {
            throw refusal("this port requires the cluster's secret (--peer-secret-file)")
        }
        phase = isAdmission ? .admission : .done
    }

    /// Writes the reason in the port's plaintext protocol.
    private func refusal(_ reason: String) -> SecurityError {
        switch purpose {
        case Purpose.peers: PeerAdmission.refuse(reason, to: output)
        case Purpose.web:
            output.append(text: "HTTP/1.1 400 Bad Request\r\nConnection: close\r\nContent-Type: text/plain\r\n")
            output.append(text: "Content-Length: \(reason.utf8.count + 1)\r\n\r\n\(reason)\n")
        default: output.append(text: "-ERR \(reason)\r\n")
        }
        return SecurityError(reason)
    }

    private func admit(_ options: SecurityOptions, _ credentials: Credentials) throws(SecurityError) {
        let frames = ByteBuffer()
        if admission == nil {
            let nonce = ByteBuffer()
            while nonce.count < PeerAdmission.nonceBytes { nonce.append(integer: SystemClock.entropy()) }
            let dialled: NodeID? = if case .dialled(let node) = origin { node } else { nil }
            check(isDialled == (dialled != nil), "a dialled connection has a target node")
            admission = PeerAdmission(
                cluster: options.cluster, node: options.node, dialled: dialled,
                evidence: session == nil
                    ? .secrets(credentials.secrets) : .certificate(names: session?.remoteCertificate?.names ?? []),
                nonce: nonce.view.array, output: frames)
        }
        do throws(PeerAdmission.Failure) { try admission?.receive(plaintext, output: frames) } catch {
            switch error {
            case .refused(let reason): throw SecurityError("it refused the connection: \(reason)")
            case .rejected(let reason):
                PeerAdmission.refuse(reason, to: frames)
                try sendFrames(frames)
                throw SecurityError(reason)
            }
        }
        if !frames.isEmpty { try sendFrames(frames) }
        if admission?.peer != nil { phase = .done }
    }

    private func sendFrames(_ frames: ByteBuffer) throws(SecurityError) {
        if let session { try session.seal(frames.view) } else { output.append(frames.view) }
    }
}
