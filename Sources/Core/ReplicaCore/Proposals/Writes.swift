import Codec
import MVCC
import V2Store

/// Admits and encodes the clients' writes to the v2 store and the MVCC store.
package final class Writes: ReplicaComponent {
    let context: ReplicaContext
    private let proposals: Proposals
    private let alarms: Alarms
    private let leases: Leases

    init(_ context: ReplicaContext, _ proposals: Proposals, _ alarms: Alarms, _ leases: Leases) {
        self.context = context
        self.proposals = proposals
        self.alarms = alarms
        self.leases = leases
    }

    package func propose(_ command: Command, client: [UInt8], completion: @escaping (ProposalResult) -> Void)
        -> RequestToken
    {
        let size = command.value.count + command.path.bytes.count
        if let reason = disk.writeRejection() {
            if reason != .stopped { metrics.counters.proposalsFailed += 1 }
            completion(.unavailable(reason))
            return .completed
        }
        if command.addsData, alarms.active.contains(where: { $0.kind == .noSpace }) || !alarms.mayGrow(by: size) {
            completion(.unavailable(.quotaExceeded))
            return .completed
        }
        let request = proposals.newRequest()
        var command = command
        command.ttlClockOffset = clock.ttlClockOffset
        let payload = CommandCodec.encode(command, time: clock.now, client: client, request: request)
        proposals.submit(payload, addsData: command.addsData, .v2(completion))
        return .proposal(request)
    }

    package func propose(
        _ command: MVCCCommand, client: [UInt8], completion: @escaping (MVCCResult<MVCCOutcome>) -> Void
    ) -> RequestToken {
        let request = proposals.newRequest()
        let payload = MVCCCodec.encode(command, time: clock.now, client: client, request: request)
        if let reason = disk.writeRejection() ?? leases.rejection(of: command) {
            if reason != .stopped { metrics.counters.proposalsFailed += 1 }
            completion(.unavailable(reason))
            return .completed
        }
        proposals.submit(payload, addsData: command.addsData, .v3(completion))
        return .proposal(request)
    }

}
