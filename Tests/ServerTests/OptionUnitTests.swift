import Testing

@testable import Server

@Suite("Sizes and durations with units")
struct OptionUnitTests {
    private static let sizes: [(String, Int)] = [
        ("512MiB", 536_870_912), ("512Mi", 536_870_912), ("10G", 10_000_000_000), ("10gb", 10_000_000_000),
        ("1.5 GiB", 1_610_612_736), ("1TiB", 1_099_511_627_776), ("20000000", 20_000_000), ("0x100000B", 0x100_000B),
        ("20000000.5B", 20_000_001),
    ]

    /// Gives the value as a flag, as a variable and in the config file.
    private func launches(_ name: String, _ value: String) throws -> [LaunchResult] {
        let option = try #require(OptionTable.option(name))
        return [
            LaunchResult(["--\(name)=\(value)"]), LaunchResult([], environment: [option.variable: value]),
            LaunchResult(["--config-file=c"], hostEnvironment: .memory(files: ["c": "\(name): \(value)"])),
        ]
    }

    @Test(arguments: sizes)
    func sizeIsConvertedToBytes(text: String, bytes: Int) throws {
        for result in try launches("history-max-bytes", text) {
            #expect(result.configuration.history.maxBytes == bytes)
        }
    }

    @Test(arguments: [("5m", 300_000), ("1d", 86_400_000), ("7000", 7000), ("500us", 1), ("0s", 0)])
    func timeoutIsConvertedToMilliseconds(text: String, milliseconds: Int) throws {
        var file = ConfigFile()
        try file.merge(Array("idle-timeout: \(text)".utf8))
        #expect(file.settings.count("idle-timeout") == milliseconds)
    }

    @Test func everySizeAndTimeoutOfOursTakesAUnit() throws {
        for (suffix, value) in [("-bytes", "1MiB"), ("-budget", "1G"), ("-timeout", "5m")] {
            for name in OptionTable.ownNames where name.hasSuffix(suffix) {
                for result in try launches(name, value) { #expect(result.stderr == "") }
            }
        }
    }

    @Test(arguments: [
        ("memory-budget", "10X"), ("memory-budget", "-1G"), ("memory-budget", "G"), ("memory-budget", "1.5"),
        ("memory-budget", "18446744073709551615PiB"), ("idle-timeout", "-5us"), ("idle-timeout", "5min"),
        ("history-retention", "1w"), ("max-connections", "10k"),
    ])
    func invalidValueIsRejectedWithAValidOne(name: String, value: String) throws {
        for result in try launches(name, value) { #expect(result.stderr.contains(/invalid value .* such as \d/)) }
    }
}
