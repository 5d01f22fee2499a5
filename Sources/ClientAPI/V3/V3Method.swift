import GRPCTransport
import NIOCore

/// The answer of a call that has one: a message in its encoding, or why there is none.
typealias UnaryAnswer = (Result<ByteBuffer, V3Error>) -> Void

/// Where the answers of a call go, whatever it has come by. Confined to the replica's loop.
protocol Outlet: AnyObject {
    /// False while the client does not take what it was given. Nothing is lost: `onTakesMore` of the inlet says when it does again.
    var takesMore: Bool { get }
    /// A message in its encoding; it leaves with the next `flush` or `finish`.
    func send(_ message: ByteBuffer)
    func flush()
    /// The end; later calls do nothing.
    func finish(_ error: V3Error?)
    /// Charges the memory budget with state that the handler keeps for this call; negative to release. Its end releases the rest.
    func chargeState(_ bytes: Int)
}

extension Outlet {
    func chargeState(_ bytes: Int) {}
}

/// What hears the requests of one call. Whoever left is told to its `V3Caller`.
protocol Inlet: AnyObject {
    /// A message in its encoding.
    func receive(_ message: ByteBuffer)
    /// The client asks no more, and still listens.
    func inputEnded()
    /// After `Outlet.takesMore` was false.
    func takesMore()
}

extension Inlet {
    func inputEnded() {}
    func takesMore() {}
}

/// A method of the API: who serves it, and how it is spelled in JSON. A class, so that looking one up copies nothing.
final class V3Method {
    enum Shape {
        case unary((ByteBuffer, V3Caller, @escaping UnaryAnswer) -> Void)
        case stream((V3Caller, any Outlet) -> any Inlet)
    }

    /// As gRPC has it in its path, such as `/etcdserverpb.KV/Range`.
    let name: String
    /// Below `/v3/`; none: only gRPC has it.
    let paths: [String]
    let shape: Shape
    let json: JSONSpelling
    /// Of the answer to a message that may be large; nil: none ever is.
    let kind: ((ByteBuffer) -> AnswerKind)?

    init(name: String, paths: [String], shape: Shape, json: JSONSpelling, kind: ((ByteBuffer) -> AnswerKind)?) {
        self.name = name
        self.paths = paths
        self.shape = shape
        self.json = json
        self.kind = kind
    }
}
