import Base
import Posix

/// Routes the lower backend's events during one wait: to a TLS stream, to a handshake, or unchanged to the owner.
final class SecureSink<Lower: NetworkBackend, Sink: NetworkSink>: NetworkSink {
    private let layer: SecureBackend<Lower>
    private let sink: Sink

    init(_ layer: SecureBackend<Lower>, _ sink: Sink) {
        self.layer = layer
        self.sink = sink
    }

    func woke() { sink.woke() }

    func notified(_ purpose: SocketPurpose) { sink.notified(purpose) }

    func refusal(on purpose: SocketPurpose, outOfDescriptors: Bool) -> StaticString? {
        guard let refusalText = sink.refusal(on: purpose, outOfDescriptors: outOfDescriptors) else { return nil }
        // A plaintext error would make a TLS client report that it is on the wrong port.
        let mode = layer.options.tls(on: purpose)
        return mode == .off || mode == .optional ? refusalText : ""
    }

    func refused(on purpose: SocketPurpose, outOfDescriptors: Bool) {
        sink.refused(on: purpose, outOfDescriptors: outOfDescriptors)
    }

    func accepted(_ socket: SocketID, on purpose: SocketPurpose, address: SocketAddress, local: SocketAddress) {
        let isSecured = purpose == Purpose.peers ? layer.options.authenticatesPeers : layer.options.tls(on: purpose) != .off
        if !isSecured { return sink.accepted(socket, on: purpose, address: address, local: local) }
        layer.begin(Handshake(socket, purpose: purpose, address: address, origin: .accepted(local: local)), sink: sink)
    }

    func connected(_ socket: SocketID) {
        guard let handshake = layer.handshakes[socket] else { return sink.connected(socket) }
        layer.begin(handshake, sink: sink)
    }

    func received(_ socket: SocketID, _ bytes: ByteView) {
        if let stream = layer.stream(of: socket) { return layer.received(bytes, stream, socket, sink: sink) }
        guard let handshake = layer.handshakes[socket] else { return sink.received(socket, bytes) }
        handshake.input.append(bytes)
        layer.schedule(handshake, sink: sink)
    }

    func inputEnded(_ socket: SocketID) -> Bool {
        if let stream = layer.stream(of: socket) {
            if stream.isEndReported { return true }
            stream.isEndReported = true
            return sink.inputEnded(socket)
        }
        guard let handshake = layer.handshakes[socket] else { return sink.inputEnded(socket) }
        // The queued input may hold the end of the handshake, followed by commands.
        handshake.hasInputEnded = true
        return handshake.isQueued && !handshake.beginsTLS
    }

    func writable(_ socket: SocketID) {
        if let stream = layer.stream(of: socket) { return layer.writable(stream, socket, sink: sink) }
        guard let handshake = layer.handshakes[socket] else { return sink.writable(socket) }
        layer.schedule(handshake, sink: sink)
    }

    func ended(_ socket: SocketID, reason: String?) {
        if let handshake = layer.handshakes[socket] { return layer.ended(handshake, reason: reason, sink: sink) }
        layer.forget(socket)
        sink.ended(socket, reason: reason)
    }
}
