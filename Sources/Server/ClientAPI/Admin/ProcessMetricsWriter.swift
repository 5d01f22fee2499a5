import NIOCore

/// Writes the `process_*` metrics for the `/metrics` endpoint of a process that is not a cluster member.
package enum ProcessMetricsWriter {
    package static func write(into page: inout ByteBuffer) {
        let process = ProcessMetrics()
        for (name, value) in [
            ("process_resident_memory_bytes", process.residentBytes), ("process_virtual_memory_bytes", process.virtualBytes),
            ("process_open_fds", process.openDescriptors), ("process_max_fds", process.descriptorLimit),
        ] {
            page.writeString("# TYPE \(name) gauge\n\(name) \(value)\n")
        }
        page.writeString(
            "# TYPE process_cpu_seconds_total counter\nprocess_cpu_seconds_total \(Double(process.cpuMicroseconds) / 1e6)\n")
    }
}
