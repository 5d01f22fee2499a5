import Foundation

/// A response of `/metrics`.
struct MetricsPage {
    let text: String

    init(port: UInt16) throws { text = try HTTPClient(port: port).request("GET", "/metrics").text }

    private var lines: [String] { text.components(separatedBy: "\n") }

    /// By series, such as `name{label="value"}`.
    var values: [String: Double] {
        var values: [String: Double] = [:]
        for line in lines where !line.hasPrefix("#") {
            guard let blank = line.utf8.lastIndex(of: UInt8(ascii: " ")) else { continue }
            values[String(line[..<blank])] = Double(line[blank...].dropFirst())
        }
        return values
    }

    /// By metric name.
    var types: [String: String] {
        let words = lines.filter { $0.hasPrefix("# TYPE ") }.map { $0.components(separatedBy: " ") }
        return Dictionary(words.map { ($0[2], $0[3]) }, uniquingKeysWith: { $1 })
    }

    /// The label names of each kind of series, and for buckets also each bound as `le="…"`.
    var shapes: [String: Set<String>] {
        var shapes: [String: Set<String>] = [:]
        for series in values.keys {
            let parts = series.split(whereSeparator: { $0 == "{" || $0 == "," || $0 == "}" })
            let labels = parts.dropFirst().map { String($0.hasPrefix("le=") ? $0 : $0.prefix { $0 != "=" }) }
            shapes[String(parts[0]), default: []].formUnion(labels)
        }
        return shapes
    }
}
