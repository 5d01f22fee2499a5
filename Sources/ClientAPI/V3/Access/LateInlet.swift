import NIOCore

/// Keeps what a client sends on a stream until it is known who he is.
final class LateInlet: Inlet {
    private let open: () -> any Inlet
    private let outlet: any Outlet
    private var inlet: (any Inlet)?
    private var messages: [ByteBuffer] = []
    private var bytes = 0
    private var isInputOver = false
    private var hasEnded = false

    private static let messagesMax = 1000
    private static let messageOverheadBytes = 160
    /// One message alone may have more.
    private static let bytesMax = 1 << 20

    init(_ outlet: any Outlet, _ open: @escaping () -> any Inlet) {
        self.outlet = outlet
        self.open = open
    }

    func begin() {
        // Nobody would close what is opened now.
        if hasEnded { return }
        let inlet = open()
        self.inlet = inlet
        outlet.chargeState(-bytes - messages.count * Self.messageOverheadBytes)
        for message in messages { inlet.receive(message) }
        messages = []
        if isInputOver { inlet.inputEnded() }
    }

    func receive(_ message: ByteBuffer) {
        if let inlet { return inlet.receive(message) }
        if hasEnded { return }
        bytes += message.readableBytes
        guard messages.count < Self.messagesMax, messages.isEmpty || bytes <= Self.bytesMax else {
            hasEnded = true
            messages = []
            return outlet.finish(.tooManyRequests)
        }
        outlet.chargeState(message.readableBytes + Self.messageOverheadBytes)
        // A part of what was read would keep all of that.
        messages.append(ByteBuffer(bytes: message.readableBytesView))
    }

    func inputEnded() {
        isInputOver = true
        inlet?.inputEnded()
    }

    func takesMore() { inlet?.takesMore() }
}
