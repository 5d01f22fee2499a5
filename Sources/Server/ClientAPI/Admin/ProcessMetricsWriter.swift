import HTTPTransport
import NIOCore

/// Writes the `process_*` metrics that members and proxies have in common.
package enum ProcessMetricsWriter {
    package static func write(into page: inout ByteBuffer) { write(ProcessMetrics(), into: &page) }

    static func write(_ process: ProcessMetrics, into page: inout ByteBuffer) {
        page.writeMetric(
            "process_resident_memory_bytes", .gauge, process.residentBytes,
            help: "Physical memory that the process uses, in bytes.")
        page.writeMetric(
            "process_virtual_memory_bytes", .gauge, process.virtualBytes,
            help: "Address space that the process has mapped, in bytes.")
        page.writeMetric(
            "process_open_fds", .gauge, process.openDescriptors, help: "Number of file descriptors that the process has open.")
        page.writeMetric(
            "process_max_fds", .gauge, process.descriptorLimit,
            help: "Maximum number of file descriptors that the process may open.")
        page.writeMetricHeader("process_cpu_seconds_total", .counter, help: "CPU time that the process has used, in seconds.")
        page.writeString("process_cpu_seconds_total \(Double(process.cpuMicroseconds) / 1e6)\n")
    }
}
