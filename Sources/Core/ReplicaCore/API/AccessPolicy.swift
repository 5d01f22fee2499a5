import Auth
import Codec

/// One of the two client APIs. Each has its own keys, users and authentication switch.
package enum API: Hashable, Sendable { case v2, v3 }

/// The callers that an HTTP route or a v3 method accepts. Every route and method states one.
package enum AccessRule: Equatable, Sendable {
    /// The state of users and roles that a decision is based on.
    package enum Consistency: Sendable {
        /// The state that this member has applied. Works without a quorum.
        case local
        /// The state after a ReadIndex round, so that a lagging member does not act on a switch or password that has
        /// changed.
        case linearizable
    }

    /// Probes, the version and logging in.
    case anyone
    /// Members, status, statistics and the list of alarms.
    case clusterInfo(API)
    /// The API's keys must not be closed. The handler checks the caller's permissions for each key, including a
    /// guest's.
    case keys(API)
    /// The v3 keys must not be closed, and the caller must be a v3 user while v3 authentication is on.
    case v3KeysAsUser
    /// A v3 user, whom the handler limits to their own account; the v2 root while only v2 authentication is on.
    case v3Account
    /// A root of any API whose authentication is on.
    case root(Consistency)
    /// That API's own root while its authentication is on (apply checks the entry against its users), else the other
    /// API's.
    case rootOf(API, Consistency)
    /// The local `rootOf` v3; under the legacy rules also `v3KeysAsUser`.
    case compaction
    /// `v3KeysAsUser`; under the legacy rules, the v3 keys must only not be closed.
    case leaseRenewal

    package var isLinearizable: Bool {
        switch self {
        case .root(let consistency), .rootOf(_, let consistency): consistency == .linearizable
        case .v3Account: true
        case .anyone, .clusterInfo, .keys, .v3KeysAsUser, .compaction, .leaseRenewal: false
        }
    }
}

/// The authorisation policy of both APIs: a pure function of the rule, the caller and the replicated users and roles.
///
/// While authentication is off in both APIs, everything is allowed. Once it is on in either, only users of an API whose
/// authentication is on count: any client could have created the users of the other one.
package struct AccessPolicy: Equatable, Sendable {
    /// The caller's authenticated user names, by API.
    package struct Principal: Sendable {
        package var v2: AuthName?
        package var v3: AuthName?

        package init(v2: AuthName? = nil, v3: AuthName? = nil) {
            self.v2 = v2
            self.v3 = v3
        }
    }

    /// The APIs whose keys stay open while only the other API has authentication on (`--open-v2-keys`,
    /// `--open-v3-keys`).
    package var openKeys: Set<API> = []
    /// Whether the checks that etcd added in 3.4.42 and 3.5.28 are off (`--legacy-auth`). The flag is not replicated,
    /// so it lifts no check that apply makes.
    package var isLegacy = false

    package init() {}

    /// This policy with `--legacy-auth`.
    package var legacy: AccessPolicy {
        var policy = self
        policy.isLegacy = true
        return policy
    }

    package func allows(_ rule: AccessRule, _ caller: Principal = Principal(), in state: AuthStores) -> Bool {
        guard state.v2.isEnabled || state.v3.isEnabled else { return true }
        let isV2User = state.v2.isEnabled && caller.v2.flatMap { state.v2.user($0) } != nil
        let isV3User = state.v3.isEnabled && caller.v3.flatMap { state.v3.user($0) } != nil
        let isV2Root = isV2User && state.v2.isRoot(caller.v2)
        let isV3Root = isV3User && state.v3.isRoot(caller.v3)
        return switch rule {
        case .anyone: true
        case .clusterInfo where isLegacy: true
        // etcd's v2 clients read the member list before they authenticate.
        case .clusterInfo(.v2): !state.v3.isEnabled || openKeys.contains(.v2) || isV2User || isV3User
        case .clusterInfo(.v3): !state.v3.isEnabled && openKeys.contains(.v3) || isV2User || isV3User
        case .keys(.v2): state.v2.isEnabled || openKeys.contains(.v2)
        case .keys(.v3): state.v3.isEnabled || openKeys.contains(.v3)
        case .v3KeysAsUser: state.v3.isEnabled ? isV3User : openKeys.contains(.v3)
        case .v3Account: state.v3.isEnabled ? isV3User : isV2Root
        case .root: isV2Root || isV3Root
        case .rootOf(.v2, _): state.v2.isEnabled ? isV2Root : isV3Root
        case .rootOf(.v3, _): state.v3.isEnabled ? isV3Root : isV2Root
        case .compaction:
            allows(.rootOf(.v3, .local), caller, in: state) || isLegacy && allows(.v3KeysAsUser, caller, in: state)
        case .leaseRenewal: allows(isLegacy ? .keys(.v3) : .v3KeysAsUser, caller, in: state)
        }
    }

    /// Whether a proposal is an anonymous write to closed keys. A lagging follower forwards such writes until it has
    /// applied the switch, so the leader checks them again. Apply cannot do this: `openKeys` is not replicated.
    package func rejectsForwarded(_ payload: EntryPayload, in state: AuthStores) -> Bool {
        let api: API? =
            payload.kind == EntryKind.keys.rawValue ? .v2 : payload.kind == EntryKind.mvcc.rawValue ? .v3 : nil
        guard let api, !allows(.keys(api), in: state) else { return false }
        // The cluster's own entries, such as expiry, have no client.
        return !payload.client.isEmpty && Requester(payload.client).user == nil
    }
}
