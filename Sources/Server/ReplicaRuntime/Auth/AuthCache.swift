import Auth
import Codec
import PeerTransport
import Raft

/// The event loop's copy of the applied users and roles, and the features that each peer supports.
struct AuthCache {
    /// The state as applied on this member.
    private(set) var state: V2AuthStore { didSet { version += 1 } }
    /// Incremented on every change of `state`.
    private(set) var version: UInt64 = 0
    /// The features that each peer announced in its last handshake.
    private var features: [MemberID: Handshake.Features] = [:]

    private static let maxTrackedPeers = 64

    init(_ state: V2AuthStore) { self.state = state }

    enum Change {
        case none
        case enabled(guestHasFullAccess: Bool)
        case disabled, other
    }

    mutating func update(_ new: V2AuthStore) -> Change {
        guard new != state else { return .none }
        defer { state = new }
        if new.isEnabled, !state.isEnabled {
            return .enabled(guestHasFullAccess: new.role(BuiltIn.guest)?.permissions == .everything)
        }
        return state.isEnabled && !new.isEnabled ? .disabled : .other
    }

    /// - Parameter isKnown: Selects the entries to retain when the table is full, so that unknown peers cannot exhaust memory.
    mutating func recordFeatures(_ handshake: Handshake, isKnown: (MemberID) -> Bool) {
        if features.count >= Self.maxTrackedPeers { features = features.filter { id, _ in isKnown(id) } }
        features[handshake.from] = handshake.features
    }

    /// Whether `member` announced `feature` in its last handshake.
    func supports(_ feature: Handshake.Features, _ member: MemberID) -> Bool { features[member]?.contains(feature) ?? false }

    /// Whether `member` is known to lack `feature`. False if it has never connected.
    func isOlder(than feature: Handshake.Features, _ member: MemberID) -> Bool {
        features[member].map { !$0.contains(feature) } ?? false
    }

    /// Returns an error message if `payload` is the first auth entry of its API and some member might not be able to apply it.
    ///
    /// Such a member would stop. A member that joins later is either too old or finds the entry in the log.
    ///
    /// - Parameter connected: Whether a member is connected now. A disconnected member may have been replaced by an older
    ///   version.
    func rejectionReason(of payload: EntryPayload, others: [Member], connected: (MemberID) -> Bool) -> String? {
        let isV3 = payload.kind == EntryKind.rangeAccess.rawValue
        guard isV3 ? state.v3.isUntouched : state.isUntouched else { return nil }
        for member in others {
            let name = member.name.isEmpty ? "\(member.id)" : member.name
            guard connected(member.id), let features = features[member.id] else {
                return "auth: member \(name) must be connected when users are set up for the first time"
            }
            guard features.contains(isV3 ? .mvcc : .auth) else {
                return "auth: member \(name) runs a version that does not support authentication; upgrade it first"
            }
        }
        return nil
    }
}
