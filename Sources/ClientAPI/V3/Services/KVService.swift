import NIOCore
import ReplicaHost
import Revisions

/// `etcdserverpb.KV` (spec v3.md §3).
final class KVService {
    private let core: V3Core

    init(_ core: V3Core) { self.core = core }

    func range(_ message: ByteBuffer, _ caller: V3Caller, _ answer: @escaping UnaryAnswer) {
        do throws(V3Error) {
            let (request, isSerializable) = try KVRequests.range(message)
            try core.authority.checkRights(of: caller, to: .range(request))
            if let long = LongRange(request, core, caller, answer) { return long.read(isSerializable: isSerializable) }
            read(.range(request), isSerializable: isSerializable, caller, answer)
        } catch {
            answer(.failure(error))
        }
    }

    func put(_ message: ByteBuffer, _ caller: V3Caller, _ answer: @escaping UnaryAnswer) {
        do throws(V3Error) {
            let request = try KVRequests.put(message)
            try core.authority.checkRights(of: caller, to: .put(request))
            try checkSize(message)
            try core.checkAlarms(adds: message.readableBytes)
            change(.put(request), caller, answer)
        } catch {
            answer(.failure(error))
        }
    }

    func deleteRange(_ message: ByteBuffer, _ caller: V3Caller, _ answer: @escaping UnaryAnswer) {
        do throws(V3Error) {
            let request = try KVRequests.delete(message)
            try core.authority.checkRights(of: caller, to: .delete(request))
            try checkSize(message)
            try core.checkAlarms(adds: nil)
            change(.delete(request), caller, answer)
        } catch {
            answer(.failure(error))
        }
    }

    func txn(_ message: ByteBuffer, _ caller: V3Caller, _ answer: @escaping UnaryAnswer) {
        do throws(V3Error) {
            let request = try TxnRequest(message, operationsMax: core.limits.operationsMax)
            try core.authority.checkRights(of: caller, to: .txn(request.txn))
            guard request.writes else { return read(.txn(request.txn), isSerializable: request.isSerializable, caller, answer) }
            try checkSize(message)
            try core.checkAlarms(adds: request.puts ? message.readableBytes : nil)
            change(.txn(request.txn), caller, answer)
        } catch {
            answer(.failure(error))
        }
    }

    func compact(_ message: ByteBuffer, _ caller: V3Caller, _ answer: @escaping UnaryAnswer) {
        do throws(V3Error) {
            var revision: Int64 = 0
            var isPhysical = false
            var reader = ProtobufReader(message)
            while let (field, value) = try reader.next() {
                if field == 1 { revision = value.signed }
                if field == 2 { isPhysical = value.isTrue }
            }
            // What is not there at all has been compacted, so to speak.
            if revision <= 0 { throw .compacted }
            try core.checkAlarms(adds: nil)
            let token = core.revisions.propose(.compact(revision: revision), client: caller.client) { [core] result in
                let answered = core.answer(result) { _, header in ByteBuffer(header: header) }
                guard isPhysical, case .success = answered else { return answer(answered) }
                core.cluster.giveBackSpace { _ in answer(answered) }
            }
            core.withdraw(token, whenLeft: caller)
        } catch {
            answer(.failure(error))
        }
    }

    private func checkSize(_ message: ByteBuffer) throws(V3Error) {
        if message.readableBytes > core.limits.requestBytesMax { throw .requestTooLarge }
    }

    private func read(_ operation: Operation, isSerializable: Bool, _ caller: V3Caller, _ answer: @escaping UnaryAnswer) {
        core.read(operation, isSerializable: isSerializable, caller) { [core] result in
            answer(core.answer(result) { found, header in found.encoded(header) })
        }
    }

    private func change(_ operation: Operation, _ caller: V3Caller, _ answer: @escaping UnaryAnswer) {
        let token = core.revisions.propose(.operation(operation), client: caller.client) { [core] result in
            if case .done(.responseTooLarge, _) = result { return answer(.failure(.appliedResponseTooLarge)) }
            answer(
                core.answer(result) { outcome, header in
                    if case .operation(let result) = outcome { result.encoded(header) } else { ByteBuffer(header: header) }
                })
        }
        core.withdraw(token, whenLeft: caller)
    }
}

extension V3Core {
    /// What became of a question to the store, as an answer with its header.
    ///
    /// - Parameter encode: nil: it is longer than any message may be.
    func answer<Value>(
        _ result: RevisionResult<Value>, _ encode: (Value, V3Header) -> ByteBuffer?
    ) -> Result<ByteBuffer, V3Error> {
        switch result {
        case .done(let value, let revision): encode(value, header(revision)).map { .success($0) } ?? .failure(.answerTooLarge)
        case .refused(let refusal, _): .failure(V3Error(refusal))
        case .denied: .failure(.permissionDenied)
        case .unavailable(let reason): .failure(V3Error(reason))
        }
    }

    /// Nothing is begun any more for a client that has gone.
    func withdraw(_ token: RequestToken, whenLeft caller: V3Caller) {
        if token == .answered { return }
        caller.whenLeft { [revisions] in revisions.withdraw(token) }
    }
}

extension ByteBuffer {
    /// An answer that says nothing but that it was done.
    init(header: V3Header) {
        self = ByteBufferAllocator().buffer(capacity: header.fieldBytes)
        writeHeader(header)
    }
}
