import Replica
import Wire

/// Who waits for what the leader knows of a lease?
struct LeaseQuestionDesk {
    struct Waiting {
        let lease: Int64
        let renews: Bool
        let withKeys: Bool
        fileprivate let answer: (Result<LeaseTime?, Unavailable>) -> Void
        fileprivate var time: LeaseTime?
        fileprivate(set) var attempt = 0
    }

    private var book = ProposalBook<Waiting>(pendingMax: Self.waitingMax)
    private var lastNumber: UInt64

    private static let waitingMax = 65_536
    /// Those who get the keys that are being looked for, and those who came too late for that: they share the next look. A lease may have very many keys,
    /// and however many ask, one look at a time is enough.
    private var keysAsked: [Int64: (now: [UInt64], next: [UInt64])] = [:]

    /// - Parameter lastNumber: above the numbers of earlier runs of this member, whose answers may still arrive.
    init(lastNumber: UInt64) { self.lastNumber = lastNumber }

    /// Nil when too many wait.
    mutating func ask(
        _ lease: Int64, renews: Bool, withKeys: Bool, deadline: Int64, _ answer: @escaping (Result<LeaseTime?, Unavailable>) -> Void
    ) -> UInt64? {
        guard !book.isFull else { return nil }
        lastNumber += 1
        book.add(lastNumber, deadline: deadline, Waiting(lease: lease, renews: renews, withKeys: withKeys, answer: answer))
        return lastNumber
    }

    func waiting(_ number: UInt64) -> Waiting? { book[number] }

    /// Nil: nobody waits for it any more.
    mutating func newAttempt(_ number: UInt64) -> Int? {
        book[number]?.attempt += 1
        return book[number]?.attempt
    }

    enum Answered {
        case delivery(Delivery)
        /// Somebody also wants to know the keys, and nobody looks for them yet.
        case keysWanted(lease: Int64)
    }

    /// Nil: nobody waits for it any more.
    mutating func answered(_ number: UInt64, _ time: LeaseTime?) -> Answered? {
        guard let waiting = book[number] else { return nil }
        if let time, waiting.withKeys {
            book[number]?.time = time
            guard keysAsked[waiting.lease] == nil else {
                keysAsked[waiting.lease]?.next.append(number)
                return nil
            }
            keysAsked[waiting.lease] = ([number], [])
            return .keysWanted(lease: waiting.lease)
        }
        _ = book.take(number)
        return .delivery(.other { waiting.answer(.success(time)) })
    }

    /// - Parameter keys: nil if the lease has ended since the leader answered.
    mutating func keys(_ lease: Int64, _ keys: [[UInt8]]?) -> (deliveries: [Delivery], isWantedAgain: Bool) {
        guard let asked = keysAsked.removeValue(forKey: lease) else { return ([], false) }
        let deliveries = asked.now.compactMap { number -> Delivery? in
            guard let waiting = book.take(number) else { return nil }
            var time = waiting.time
            if let keys { time?.keys = keys } else { time = nil }
            return .other { [time] in waiting.answer(.success(time)) }
        }
        let next = asked.next.filter { book[$0] != nil }
        if !next.isEmpty { keysAsked[lease] = (next, []) }
        return (deliveries, !next.isEmpty)
    }

    /// Nobody can say now which keys a lease has.
    mutating func failKeys(of lease: Int64, _ reason: Unavailable) -> [Delivery] {
        guard let asked = keysAsked.removeValue(forKey: lease) else { return [] }
        return (asked.now + asked.next).compactMap { book.take($0).map { Self.failure(of: $0, reason) } }
    }

    mutating func takeLate(at now: Int64) -> [Delivery] { book.expired(at: now).map { Self.failure(of: $0, .timedOut) } }

    mutating func failAll(_ reason: Unavailable) -> [Delivery] { book.takeAll().map { Self.failure(of: $0, reason) } }

    private static func failure(of waiting: Waiting, _ reason: Unavailable) -> Delivery { .other { waiting.answer(.failure(reason)) } }
}
