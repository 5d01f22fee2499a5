import Glibc
import HTTPTransport
import NIOCore

/// Resource usage of this process, from `/proc` and `getrusage`. A value that cannot be read is zero.
package struct ProcessMetrics {
    private(set) var residentBytes: UInt64 = 0
    private(set) var virtualBytes: UInt64 = 0
    private(set) var cpuMicroseconds: UInt64 = 0
    private(set) var openDescriptors: UInt64 = 0
    private(set) var descriptorLimit: UInt64 = 0

    package init() {
        let pageBytes = UInt64(max(0, sysconf(Int32(_SC_PAGESIZE))))
        let pages = Self.read("/proc/self/statm").split(separator: UInt8(ascii: " ")).prefix(2).map {
            UInt64(String(decoding: $0, as: UTF8.self)) ?? 0
        }
        virtualBytes = (pages.first ?? 0) &* pageBytes
        residentBytes = (pages.dropFirst().first ?? 0) &* pageBytes

        var usage = rusage()
        if getrusage(RUSAGE_SELF.rawValue, &usage) == 0 {
            for time in [usage.ru_utime, usage.ru_stime] {
                cpuMicroseconds += UInt64(max(0, Int64(time.tv_sec) * 1_000_000 + Int64(time.tv_usec)))
            }
        }
        var limit = rlimit()
        if getrlimit(__rlimit_resource_t(RLIMIT_NOFILE.rawValue), &limit) == 0 {
            descriptorLimit = UInt64(limit.rlim_cur)
        }
        openDescriptors = Self.countDescriptors()
    }

    /// Writes the `process_*` metrics that members and proxies have in common.
    package func write(into page: inout ByteBuffer) {
        page.writeMetric(
            "process_resident_memory_bytes", .gauge, residentBytes,
            help: "Physical memory that the process uses, in bytes.")
        page.writeMetric(
            "process_virtual_memory_bytes", .gauge, virtualBytes,
            help: "Address space that the process has mapped, in bytes.")
        page.writeMetric(
            "process_open_fds", .gauge, openDescriptors, help: "Number of file descriptors that the process has open.")
        page.writeMetric(
            "process_max_fds", .gauge, descriptorLimit,
            help: "Maximum number of file descriptors that the process may open.")
        page.writeMetricHeader(
            "process_cpu_seconds_total", .counter, help: "CPU time that the process has used, in seconds.")
        page.writeString("process_cpu_seconds_total \(Double(cpuMicroseconds) / 1e6)\n")
    }

    private static func countDescriptors() -> UInt64 {
        guard let directory = opendir("/proc/self/fd") else { return 0 }
        defer { closedir(directory) }
        var count: UInt64 = 0
        while readdir(directory) != nil { count += 1 }
        // Exclude `.`, `..` and the descriptor of `directory`.
        return count > 3 ? count - 3 : 0
    }

    /// Reads the start of a `/proc` file, which is in memory and never blocks.
    private static func read(_ path: String) -> [UInt8] {
        let descriptor = open(path, O_RDONLY | O_CLOEXEC)
        guard descriptor >= 0 else { return [] }
        defer { close(descriptor) }
        return [UInt8](unsafeUninitializedCapacity: 256) { bytes, count in
            count = max(0, pread(descriptor, bytes.baseAddress, bytes.count, 0))
        }
    }
}
