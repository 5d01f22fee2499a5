import NIOCore

/// The metrics of the scrub and of healing.
extension PrometheusHandler {
    func writeIntegrity(into page: inout ByteBuffer) {
        page.writeMetric(
            "etclite_healing", .gauge, health.isHealing ? 1 : 0,
            help: "Whether this member is replacing its state database (1) or not (0).")
        page.writeMetric(
            "etclite_corrupt_files_kept", .gauge, replica?.counters.hasCorruptFiles == true ? 1 : 0,
            help: "Whether this member has healed and still keeps the corrupt files (1) or not (0).")
        guard let scrub = configuration.scrubber?.metrics else { return }
        page.writeMetric("etclite_scrub_passes_total", .counter, scrub.passes, help: "Number of complete passes of the scrub.")
        page.writeMetric("etclite_scrub_bytes_total", .counter, scrub.bytes, help: "Bytes that the scrub has checked.")
        page.writeMetric(
            "etclite_scrub_last_pass_timestamp_seconds", .gauge, scrub.lastPassTime,
            help: "End of the last complete pass of the scrub, in seconds since 1970-01-01 UTC; 0 before the first.")
        page.writeMetric(
            "etclite_scrub_log_corrupt", .gauge, scrub.isLogCorrupt ? 1 : 0,
            help: "Whether the last pass of the scrub has found a corrupt log entry (1) or not (0).")
        page.writeMetric(
            "etclite_scrub_leftovers", .gauge, scrub.leftovers == nil ? 0 : 1,
            help: "Whether the last pass of the scrub has found pages or rows that nothing refers to (1) or not (0).")
    }
}
