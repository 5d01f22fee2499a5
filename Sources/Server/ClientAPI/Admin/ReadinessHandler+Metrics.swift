import HTTPTransport
import NIOCore

extension ReadinessHandler {
    /// Writes the outcomes of the checks that have run, as etcd does.
    static func writeMetrics(_ outcomes: [Probe: Outcomes], into page: inout ByteBuffer) {
        let rows = Probe.all.compactMap { probe -> (name: String, type: String, counts: Outcomes)? in
            guard let check = probe.check, let counts = outcomes[probe] else { return nil }
            return (check.rawValue, probe.endpoint.rawValue, counts)
        }
        if rows.isEmpty { return }
        page.writeMetricHeader(
            "etcd_server_healthcheck", .gauge, help: "Whether a check passed (1) or failed (0) when it last ran.")
        for (name, type, counts) in rows {
            page.writeString("etcd_server_healthcheck{name=\"\(name)\",type=\"\(type)\"} \(counts.isPassing ? 1 : 0)\n")
        }
        page.writeMetricHeader("etcd_server_healthchecks_total", .counter, help: "Number of times that a check passed or failed.")
        for (name, type, counts) in rows {
            for (status, count) in [("error", counts.failures), ("success", counts.successes)] {
                page.writeString(
                    "etcd_server_healthchecks_total{name=\"\(name)\",status=\"\(status)\",type=\"\(type)\"} \(count)\n")
            }
        }
    }
}
