/// The samples of a member's `/metrics` page.
///
/// It reads only what `etclitectl status` needs of Prometheus' text format, and skips every line that has a blank in a
/// label, a timestamp, or anything but printable ASCII. So names and labels are safe to compare and to print.
package struct ScrapedMetrics: Sendable {
    package struct Sample: Sendable {
        fileprivate let labels: Substring
        /// Never NaN, but possibly infinite.
        package let value: Double

        /// Empty if the sample has no such label.
        package subscript(label: String) -> String {
            let pair = labels.split(separator: ",").first { $0.hasPrefix(label + "=\"") }
            return String(pair?.dropFirst(label.count + 2).dropLast() ?? "")
        }
    }

    private var samplesByName: [Substring: [Sample]] = [:]

    /// Bounds the work of comparing the samples of one metric with those of another.
    private static let maxSamplesPerName = 256

    /// Keeps the metrics whose names begin with `etcd_` or `etclite_`.
    package init(page: [UInt8]) {
        for line in page.split(separator: UInt8(ascii: "\n"))
        where line.starts(with: "etc".utf8) && line.allSatisfy({ $0 >= 0x20 && $0 < 0x7f }) {
            let words = line.split(separator: UInt8(ascii: " ")).map { String(decoding: $0, as: UTF8.self) }
            guard words.count == 2, let value = Double(words[1]), !value.isNaN else { continue }
            let name = words[0].prefix { $0 != "{" }
            guard samplesByName[name]?.count != Self.maxSamplesPerName else { continue }
            let labels = words[0][name.endIndex...].dropFirst().dropLast()
            samplesByName[name, default: []].append(Sample(labels: labels, value: value))
        }
    }

    package func samples(_ name: String) -> [Sample] { samplesByName[name[...]] ?? [] }

    /// The largest value of a metric; 0 if the page lacks it.
    package subscript(name: String) -> Double { samples(name).map(\.value).max() ?? 0 }
}
