import Discovery
import Logging
import ReplicaCore
import Storage

/// Heals a member at start-up, if its state database is corrupt, missing or diverged. Runs on the main thread.
///
/// See docs/architecture/history.md#healing.
struct Healer {
    let directory: DataDirectory
    let configuration: ServerConfiguration
    let replica: ReplicaConfiguration
    let client: PeerClient
    /// Called before each healing.
    let onBegin: () throws -> Void

    private let log = Logger(label: "healing")
    private var marker: DamageMarker { DamageMarker(in: directory) }

    /// How long to wait for a peer, for example after a power failure of the whole cluster.
    private static let patience = Duration.seconds(Failpoint.limit("ETCLITE_HEAL_SECONDS", otherwise: 30))
    /// A diverged member can vote in quarantine, which the others may be waiting for.
    private static let divergedPatience = min(patience, .seconds(5))

    /// Runs `open`, which opens the stores of an existing member, and heals first if that is necessary.
    func healing<Service>(_ open: () throws(StorageError) -> Service) throws -> Service {
        if marker.exists {
            try heal(marker.reason ?? "\(directory.stateDatabase) is damaged")
            return try open()
        }
        // With --force-new-cluster the operator chooses the diverged state.
        let isForced = configuration.forceNewCluster && !ForceMarker.exists(in: directory)
        if marker.isDiverged, configuration.healsAutomatically, !isForced {
            let reason = "the state in \(directory.stateDatabase) differs from the majority's"
            guard let obstacles = try replaceState(because: reason, isDamaged: false) else { return try open() }
            log.error("this member cannot heal now (\(obstacles)); restart it to try again")
        }
        do {
            return try open()
        } catch {
            guard error.isDamage(toStateOf: directory), configuration.healsAutomatically else { throw error }
            try heal(error.description)
            return try open()
        }
    }

    private func heal(_ reason: String) throws {
        let obstacles =
            configuration.healsAutomatically ? try replaceState(because: reason, isDamaged: true) : "--auto-heal is off"
        guard let obstacles else { return }
        let advice = peerURLs.isEmpty ? "" : " Start it again when another member is running, or replace it."
        let step = configuration.healsAutomatically ? NextStep.salvage(directory) : NextStep.findRemedy(directory)
        throw StartupError.fatal(step.appended(to: "\(reason). This member cannot heal, and stays down: \(obstacles).\(advice)"))
    }

    /// - Returns: Nil on success; otherwise what prevented it.
    private func replaceState(because reason: String, isDamaged: Bool) throws -> String? {
        let repair = try StateRepair(directory)
        defer { repair.close() }
        if isDamaged { try marker.create(reason: reason) }
        log.warning("healing this member: \(reason)")
        try onBegin()
        var search = ReplacementSearch(repair, peers: peerURLs, client: client, replica: replica)
        // The log and the history of a diverged member could lead to the same wrong state.
        let found = try search.run(mayRebuild: !marker.isDiverged, patience: isDamaged ? Self.patience : Self.divergedPatience)
        guard let found else { return search.obstacles }
        try repair.install(found.replacement, reason: reason)
        log.notice("healed from \(found.source); the replaced files are in \(marker.keptPath) until you remove it")
        return nil
    }

    /// The recorded addresses come first: those of the flags may be years old.
    private var peerURLs: [String] {
        let initial = (try? configuration.parseInitialCluster())?.members.filter { $0.name != configuration.name } ?? []
        return PeerAddresses(in: directory).read() ?? initial.flatMap(\.peerURLs).map(\.text)
    }
}
