import HTTPTransport
import NIOCore
import Testing

@testable import Proxy

@Suite("Proxy metrics")
struct ProxyMetricsTests {
    @Test("Each TYPE line follows the HELP line of its metric")
    func everyTypeHasHelp() {
        let metrics = ProxyMetrics()
        metrics.recordRequest(.get)
        var page = ByteBuffer()
        metrics.write(into: &page)
        let lines = String(buffer: page).split(separator: "\n")
        let headers = zip(lines, lines.dropFirst()).filter { $0.1.hasPrefix("# TYPE ") }
        #expect(!headers.isEmpty)
        for (help, type) in headers { #expect(help.hasPrefix("# HELP \(type.split(separator: " ")[2]) ")) }
    }
}
