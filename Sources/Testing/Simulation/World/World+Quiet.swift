/// Long periods with few requests and no faults, as in real clusters. They expose problems that only time produces:
/// clock drift, growing counters, a heartbeat that is missed once an hour.
extension World {
    /// Whether faults are suspended, in a quiet period or at the end of the run.
    var isQuiet: Bool { isCalm || now < quietUntil }

    func beginQuiet() {
        guard !isCalm, let length = settings.quiet else { return }
        let duration = faults.random.within(length)
        quietUntil = now + duration
        quietTime += duration
        network.isCalm = true
        servedInQuiet = 0
        traceEvent("quiet for \(duration / 1_000_000) s")
        // By the halfway point, earlier faults have healed and lost members have been replaced.
        schedule(after: duration / 2, .quiet(.half))
        schedule(at: quietUntil, .quiet(.end))
    }

    func advanceQuietPeriod(_ moment: QuietMoment) {
        switch moment {
        case .begin: beginQuiet()
        case .half: servedInQuiet = 0
        case .end:
            guard !isCalm else { return }
            if servedInQuiet == 0 { checks.report("liveness", "no client was served in a quiet period: \(state)") }
            checkAbandonedLeases(since: now - min(now, 120_000_000))
            network.isCalm = false
            schedule(after: faults.random.within(settings.busy), .quiet(.begin))
        }
    }
}

/// A point in a quiet period.
package enum QuietMoment: Sendable {
    case begin, half, end
}
