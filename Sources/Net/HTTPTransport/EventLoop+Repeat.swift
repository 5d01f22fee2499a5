import NIOCore

extension EventLoop {
    /// Runs `body` after each interval until the task is cancelled. Call it on this loop.
    package func repeatTask(every interval: TimeAmount, _ body: @escaping () -> Void) -> RepeatedTask {
        let body = NIOLoopBound(body, eventLoop: self)
        return scheduleRepeatedTask(initialDelay: interval, delay: interval) { _ in body.value() }
    }
}
