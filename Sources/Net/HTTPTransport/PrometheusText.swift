import NIOCore
import Primitives

/// A metric type of the Prometheus text format, version 0.0.4.
package enum MetricKind: String {
    case counter, gauge, histogram
}

extension ByteBuffer {
    /// Writes the `HELP` and `TYPE` lines that precede the samples of a metric.
    ///
    /// - Parameter help: One sentence that names the unit. It is not escaped, so it must have no backslash or newline.
    package mutating func writeMetricHeader(_ name: String, _ kind: MetricKind, help: String) {
        writeString("# HELP \(name) \(help)\n# TYPE \(name) \(kind.rawValue)\n")
    }

    package mutating func writeMetric(
        _ name: String, _ kind: MetricKind, _ value: some LosslessStringConvertible, help: String
    ) {
        writeMetricHeader(name, kind, help: help)
        writeString("\(name) \(value)\n")
    }

    /// Writes one line per label value. Label values are not escaped, so they must not come from clients.
    package mutating func writeMetric(
        _ name: String, _ kind: MetricKind, _ lines: [(label: String, is: String, value: String)], help: String
    ) {
        writeMetricHeader(name, kind, help: help)
        for line in lines { writeString("\(name){\(line.label)=\"\(line.is)\"} \(line.value)\n") }
    }

    /// - Parameter durations: Its bounds are below ten million seconds.
    package mutating func writeHistogram(_ name: String, _ labels: String, _ durations: DurationHistogram) {
        let comma = labels.isEmpty ? "" : ","
        let braces = labels.isEmpty ? "" : "{\(labels)}"
        var total: UInt64 = 0
        for (bound, count) in zip(
            durations.bounds.map { Self.label(ofBound: Double($0) / 1e9) } + ["+Inf"], durations.counts)
        {
            total &+= count
            writeString("\(name)_bucket{\(labels)\(comma)le=\"\(bound)\"} \(total)\n")
        }
        writeString("\(name)_sum\(braces) \(Double(durations.sumNanoseconds) / 1e9)\n\(name)_count\(braces) \(total)\n")
    }

    /// Queries select a bucket by this text, so it must be Go's: `1` rather than `1.0`.
    private static func label(ofBound bound: Double) -> String {
        bound >= 1e6 ? "\(bound / 1e6)e+06" : bound == bound.rounded() ? "\(Int(bound))" : "\(bound)"
    }
}
