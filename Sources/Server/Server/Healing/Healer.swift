import Logging
import Repair
import StorageFiles

/// Heals a member at start-up, if its state database is corrupt or missing. Runs on the main thread.
///
/// See docs/architecture/history.md#healing.
struct Healer {
    let directory: DataDirectory
    let configuration: ServerConfiguration
    let client: PeerClient
    /// Called before each healing.
    let onBegin: () throws -> Void

    private let log = Logger(label: "healing")
    private var marker: CorruptionMarker { CorruptionMarker(in: directory) }

    /// How long to wait for a peer, for example after a power failure of the whole cluster.
    private static let maxWait = Duration.seconds(Failpoint.limit("ETCLITE_HEAL_SECONDS", otherwise: 30))

    /// Runs `open`, which opens the stores of an existing member, and heals first if that is necessary.
    func healing<Service>(_ open: () throws(StorageError) -> Service) throws -> Service {
        // The log of a diverged member could lead to the same state again, so `open` must not rebuild it.
        if marker.exists || marker.isDiverged && !FileOperations.exists(directory.stateDatabase) {
            try heal(marker.reason ?? "\(directory.stateDatabase) is \(marker.exists ? "corrupt" : "missing")")
            return try open()
        }
        do {
            return try open()
        } catch {
            guard error.isCorruption(inStateOf: directory), configuration.healsAutomatically else { throw error }
            try heal(error.description)
            return try open()
        }
    }

    private func heal(_ reason: String) throws {
        let obstacles =
            configuration.healsAutomatically ? try replaceState(because: reason) : "--auto-heal is off"
        guard let obstacles else { return }
        let advice =
            peerURLs.isEmpty
            ? "" : " If no other member is running, start one and then this one again. Otherwise replace this member."
        let step = configuration.healsAutomatically ? NextStep.salvage(directory) : NextStep.findRemedy(directory)
        throw StartupError.fatal(
            step.appended(to: "\(reason). This member cannot heal, and stays down: \(obstacles).\(advice)"))
    }

    /// - Returns: Nil on success; otherwise what prevented it.
    private func replaceState(because reason: String) throws -> String? {
        let repair = try StateRepair(directory)
        defer { repair.close() }
        try marker.create(reason: reason)
        log.warning("healing this member: \(reason)")
        try onBegin()
        let isCorrupt = try repair.confirmCorruption(isCancelled: client.isCancelled)
        if client.isCancelled() { throw CancellationError() }
        guard isCorrupt else {
            let advice =
                "check the disk and the memory. To have it replaced anyway, stop this member and move member/tree.db* away"
            log.warning(
                "\(directory.stateDatabase) matches its state hash when it is read again, so it is kept; \(advice)")
            return nil
        }
        if let obstacle = marker.obstacle {
            throw StartupError.fatal(NextStep.findRemedy(directory).appended(to: "\(reason). \(obstacle)"))
        }
        var search = ReplacementSearch(repair, peers: peerURLs, client: client)
        // The log and the history of a diverged member could lead to the same wrong state.
        let found = try search.run(mayRebuild: !marker.isDiverged, maxWait: Self.maxWait)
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
