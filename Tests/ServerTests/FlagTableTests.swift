import Foundation
import Testing

@testable import Server

@Suite("etcd's flags, the option table and docs/flags.md agree")
struct FlagTableTests {
    /// The flags of etcd 3.7, all 113.
    private static let current = """
        advertise-client-urls auth-token auth-token-ttl auto-compaction-mode auto-compaction-retention auto-tls
        backend-batch-interval backend-batch-limit backend-bbolt-freelist-type bcrypt-cost bootstrap-defrag-threshold-megabytes
        cert-file cipher-suites client-cert-allowed-hostname client-cert-auth client-cert-file client-crl-file client-key-file
        compact-hash-check-time compaction-batch-limit compaction-sleep-interval config-file corrupt-check-time cors data-dir
        discovery-cacert discovery-cert discovery-dial-timeout discovery-endpoints discovery-fallback
        discovery-insecure-skip-tls-verify discovery-insecure-transport discovery-keepalive-time discovery-keepalive-timeout
        discovery-key discovery-password discovery-request-timeout discovery-srv discovery-srv-name discovery-token discovery-user
        distributed-tracing-address distributed-tracing-instance-id distributed-tracing-sampling-rate
        distributed-tracing-service-name downgrade-check-time election-timeout enable-distributed-tracing enable-grpc-gateway
        enable-log-rotation enable-pprof feature-gates force-new-cluster grpc-keepalive-interval grpc-keepalive-min-time
        grpc-keepalive-timeout heartbeat-interval host-whitelist initial-advertise-peer-urls initial-cluster initial-cluster-state
        initial-cluster-token initial-election-tick-advance key-file listen-client-http-urls listen-client-urls
        listen-metrics-urls listen-peer-urls log-format log-level log-outputs log-rotation-config-json logger
        max-concurrent-streams max-learners max-request-bytes max-snapshots max-txn-ops max-wals memory-mlock metrics name
        peer-auto-tls peer-cert-allowed-cn peer-cert-allowed-hostname peer-cert-file peer-client-cert-auth peer-client-cert-file
        peer-client-key-file peer-crl-file peer-key-file peer-skip-client-san-verification peer-trusted-ca-file pre-vote
        quota-backend-bytes raft-read-timeout raft-write-timeout self-signed-cert-validity snapshot-catchup-entries snapshot-count
        socket-reuse-address socket-reuse-port strict-reconfig-check tls-max-version tls-min-version trusted-ca-file
        unsafe-no-fsync v2-deprecation version wal-dir warning-apply-duration warning-unary-request-duration
        watch-progress-notify-interval
        """.split(whereSeparator: \.isWhitespace).map(String.init)

    /// The flags of etcd 3.5 and 3.6 that 3.7 has in no form, without their prefix.
    private static let removed = """
        compact-hash-check-enabled discovery discovery-proxy enable-lease-checkpoint enable-lease-checkpoint-persist enable-v2
        enable-v2v3 initial-corrupt-check proxy proxy-dial-timeout proxy-failure-wait proxy-read-timeout proxy-refresh-interval
        proxy-write-timeout set-member-localaddr stop-grpc-service-on-defrag txn-mode-write-with-shared-buffer
        """.split(whereSeparator: \.isWhitespace).map(String.init)

    /// The cells of the table rows under a heading of the document, without backticks.
    private func rows(under heading: String) throws -> [[String]] {
        let path = URL(fileURLWithPath: #filePath + "/../../../" + "docs/flags.md").standardized
        let sections = try String(contentsOf: path, encoding: .utf8).components(separatedBy: "\n## ")
        let section = try #require(sections.first { $0.hasPrefix(heading + "\n") })
        return section.split(separator: "\n").filter { $0.hasPrefix("| `") }.map { line in
            line.replacing("`", with: "").split(separator: "|").map { $0.trimmingCharacters(in: .whitespaces) }
        }
    }

    @Test func everyEtcdFlagIsAcceptedAsFlagVariableAndKey() throws {
        #expect(Set(Self.current).count == 113)
        for plain in Self.current + Self.removed where !["config-file", "version"].contains(plain) {
            let option = try #require(OptionTable.option(plain), "\(plain)")
            let value = option.defaultValue.isEmpty && option.kind == .duration ? "0s" : option.defaultValue
            for name in [plain, "experimental-" + plain] {
                let variable = "ETCD_" + name.uppercased().replacing("-", with: "_")
                let results = [
                    LaunchResult(["--advertise-client-urls=http://a:1", "--\(name)=\(value)"]),
                    LaunchResult(["--advertise-client-urls=http://a:1"], environment: [variable: value]),
                    LaunchResult(["--config-file=c"], hostEnvironment: .memory(files: ["c": "\(name): null"])),
                ]
                for result in results {
                    #expect(result.code == nil, "\(name): \(result.lines.last ?? "")")
                    #expect(
                        !result.notices.contains { $0.contains("unknown") || $0.contains("unrecognized") }, "\(name)")
                }
            }
        }
    }

    @Test func documentListsEveryOptionWithItsOriginAndStatus() throws {
        let expected = OptionTable.all.filter { !OptionTable.legacyNames.contains($0.name) }.map { option in
            let origin =
                Self.current.contains(option.name) ? "3.7" : Self.removed.contains(option.name) ? "3.5, 3.6" : "no"
            let status =
                switch option.support {
                case .supported, .bootstrapOnly: "works"
                case .inert, .retired: "tuning"
                case .ignored: "ignored"
                }
            return ["--" + option.name, origin, status]
        }
        let documented = try rows(under: "Flags").map { Array($0.prefix(3)) }
        #expect(Set(documented).symmetricDifference(expected) == [])
    }

    @Test func documentListsEveryNestedKey() throws {
        let expected = ConfigFile.blocks.flatMap { block, keys in keys.map { ["\(block).\($0.key)", "--" + $0.value] } }
        #expect(Set(try rows(under: "Keys of the configuration file")).symmetricDifference(expected) == [])
    }

    @Test func documentListsEveryFeatureGate() throws {
        let expected = FeatureGates.all.map { [$0.name, $0.option.map { "--" + $0 } ?? "none"] }
        #expect(try rows(under: "Feature gates").map { Array($0.prefix(2)) } == expected)
    }
}
