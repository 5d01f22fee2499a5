import NIOCore

/// Input that costs far more than its bytes: compressed messages, and the thousands of small messages that fit into one frame.
///
/// The server spends `GRPCLimits.inputBytesPerTurn` on it and then yields the event loop. Connections take turns.
extension GRPCConnection {
    /// Whether the call's next plain message may be delivered now. If not, its input is resumed in a later turn.
    func mayDeliverMessage(of call: GRPCCall) -> Bool {
        guard call.hasDeliveredMessage else { return true }
        if freeMessages > 0, !call.isWaitingForTurn {
            freeMessages -= 1
            return true
        }
        guard hasTurn(call) else { return false }
        server.turnAllowance -= GRPCLimits.messageCostBytes
        if server.turnAllowance <= 0 { server.scheduleTurn() }
        return true
    }

    /// Whether the call may spend the server's allowance now. If not, it is queued.
    func hasTurn(_ call: GRPCCall) -> Bool {
        if call.isWaitingForTurn { return false }
        if server.turnAllowance > 0 { return true }
        call.isWaitingForTurn = true
        waitingCalls.append(call)
        awaitTurn()
        return false
    }

    func awaitTurn() {
        guard !isWaitingForTurn else { return }
        isWaitingForTurn = true
        server.waitingConnections.append(self)
    }

    fileprivate func takeTurn() {
        isWaitingForTurn = false
        while !isClosing, server.turnAllowance > 0, let call = waitingCalls.popFirst() {
            call.isWaitingForTurn = false
            if !call.isClosed { resumeInput(of: call) }
        }
        if !isClosing, !waitingCalls.isEmpty { awaitTurn() }
    }
}

extension GRPCServer {
    /// The event loop polls its sockets only when no task is due. That needs a delay, and one timer for all connections: with
    /// several, one would always be due. The delay starts after the current task, which may still have a message to handle.
    func scheduleTurn() {
        loop.assumeIsolated().execute { [self] in loop.assumeIsolated().scheduleTask(in: .milliseconds(1), runTurn) }
    }

    private func runTurn() {
        turnAllowance = GRPCLimits.inputBytesPerTurn
        while turnAllowance > 0, let connection = waitingConnections.popFirst() { connection.takeTurn() }
    }
}
