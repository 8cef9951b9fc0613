import Base

/// The output of lent connections: the owner offers it, `handOver` copies it to the threads, and their receipts consume it.
extension ThreadedBackend {
    /// How much one connection may send before other clients' input is read again. A socket's buffer holds about as much.
    private static let roundBytesMax: Int = 4 << 20

    package func send(_ socket: SocketID, from buffer: ByteBuffer) -> SendOutcome {
        guard let index = slot(of: socket) else { return direct.send(socket, from: buffer) }
        offer(buffer, at: index)
        return buffer.isEmpty && !clients[index].isInFlight ? .sent : .blocked
    }

    package func queueSend(_ socket: SocketID, from buffer: ByteBuffer) {
        guard let index = slot(of: socket) else { return }
        offer(buffer, at: index)
        queuedCount += 1
    }

    package func sendQueued() -> Int { exchange(&queuedCount, with: 0) }

    /// While the node holds replies back, it shows an empty buffer in place of the real one.
    private func offer(_ buffer: ByteBuffer, at index: Int) {
        guard !buffer.isEmpty, clients[index].isOpen, !clients[index].isFinishing else { return }
        if clients[index].buffer !== buffer {
            check(clients[index].offeredBytes == 0, "a connection's output is in one buffer")
            clients[index].buffer = buffer
        }
        clients[index].offeredBytes = buffer.count
        // Later offers don't add to it, or messages from other nodes could keep input waiting for ever.
        if clients[index].debt.round != round {
            clients[index].debt = (round, clients[index].sentBytes + min(buffer.count, ThreadedBackend.roundBytesMax))
        }
        list(index)
    }

    private func list(_ index: Int) {
        if clients[index].isListed || clients[index].isBlocked || clients[index].offeredBytes == 0 { return }
        clients[index].isListed = true
        backlog.append(index)
    }

    package func flush(awaitsSends: Bool) {
        self.awaitsSends = awaitsSends
        handOver()
    }

    package func finishSending(_ socket: SocketID) -> Bool {
        guard let index = slot(of: socket) else { return false }
        if !exchange(&clients[index].isFinishing, with: true) {
            clients[index].offeredBytes = min(clients[index].offeredBytes, ThreadedBackend.roundBytesMax)
        }
        if clients[index].buffer?.isEmpty == true { clients[index].offeredBytes = 0 }
        return clients[index].isSending
    }

    /// Whether output or commands wait until a thread has done earlier ones.
    var isBehind: Bool { !backlog.isEmpty || threads.contains { $0.hasPostponed } }

    /// Whether the threads must catch up before more input is read. Without threads, a turn ends only when its output is sent or
    /// the sockets are full. A publisher could otherwise push subscribers that read promptly over their output limit.
    var holdsInput: Bool {
        backlog.contains { index in
            // Short output that waits only for the previous receipt is no sign of a backlog.
            let tolerated: Int = clients[index].isInFlight ? LentClient.sliceBytesMin : 0
            return clients[index].debt.round == round && clients[index].sentBytes + tolerated < clients[index].debt.end
        }
    }

    /// Gives the threads their commands, and the next slice of each connection in the backlog.
    func handOver() {
        for thread in threads where thread.hasPostponed { thread.retryPostponed() }
        // A thread without room takes no later slice either, so that short ones can't starve a long one.
        var fullThreads: UInt64 = 0
        var kept: Int = 0
        var continued: [Int] = []
        for place in backlog.indices {
            let index: Int = backlog[place]
            let (thread, wasInFlight): (UInt64, Bool) = (1 << UInt64(clients[index].thread), clients[index].isInFlight)
            let unsent: Int = clients[index].isBlocked ? 0 : min(clients[index].offeredBytes, clients[index].buffer?.count ?? 0)
            if unsent == 0 {
                if !clients[index].isBlocked { clients[index].offeredBytes = 0 }
                clients[index].isListed = false
            } else if !wasInFlight && fullThreads & thread == 0 && sendSlice(of: unsent, at: index) {
                if unsent > clients[index].sliceBytes { continued.append(index) } else { clients[index].isListed = false }
            } else {
                if !wasInFlight { fullThreads |= thread }
                backlog[kept] = index
                kept += 1
            }
        }
        backlog.removeLast(backlog.count - kept)
        if !continued.isEmpty { backlog += continued }
        for thread in threads { thread.publish() }
    }

    private func sendSlice(of unsent: Int, at index: Int) -> Bool {
        guard let bytes = clients[index].buffer?.view.slice(0, min(unsent, clients[index].sliceBytes)),
            threads[clients[index].thread].send(clients[index].socket, bytes, checksEnd: clients[index].checksEnd)
        else { return false }
        clients[index].isInFlight = true
        return true
    }

    func handle<Sink: NetworkSink>(_ receipt: ThreadLink.Receipt, _ payload: ByteView, sink: Sink) {
        switch receipt {
        case .sent(let socket, let bytes, let isBlocked, let hadEnded):
            // A send that came after the connection's end has sent nothing.
            guard let index = slot(of: socket) else { return }
            check(exchange(&clients[index].isInFlight, with: false), "each slice has one receipt")
            clients[index].noteSent(bytes)
            clients[index].isBlocked = isBlocked
            clients[index].sliceBytes = isBlocked ? LentClient.sliceBytesMin : LentClient.sliceBytesMax
            list(index)
            sink.sent(socket, bytes: bytes, hadEnded: hadEnded)
        case .writable(let socket):
            guard let index = slot(of: socket) else { return }
            clients[index].isBlocked = false
            list(index)
        case .counts: payload.start.loadUnaligned(as: ThreadCounts.self).add(to: table.statistics)
        }
    }
}
