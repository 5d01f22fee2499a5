import ClientAPI
import GoCompat

/// The value of `--feature-gates`: comma-separated `Name=true` or `Name=false` pairs, as in etcd 3.6 and 3.7.
enum FeatureGates {
    struct Gate: Sendable {
        let name: String
        /// Beta gates are on by default, alpha gates off.
        var isBeta = false
        /// The boolean option that the gate sets; nil if etclite behaves the same either way.
        var option: String?
    }

    static let all = [
        Gate(name: "CompactHashCheck", option: "compact-hash-check-enabled"),
        Gate(name: "FastLeaseKeepAlive", isBeta: true),
        Gate(name: "InitialCorruptCheck", option: "initial-corrupt-check"),
        Gate(name: "LeaseCheckpoint", option: "enable-lease-checkpoint"),
        Gate(name: "LeaseCheckpointPersist", option: "enable-lease-checkpoint-persist"),
        Gate(name: "NonBlockingDefrag", isBeta: true),
        Gate(name: "PriorityRequest"),
        Gate(name: "SetMemberLocalAddr", option: "set-member-localaddr"),
        Gate(name: "StopGRPCServiceOnDefrag", option: "stop-grpc-service-on-defrag"),
        Gate(name: "TxnModeWriteWithSharedBuffer", isBeta: true, option: "txn-mode-write-with-shared-buffer"),
    ]

    /// - Returns: The values by gate name, including `AllAlpha` and `AllBeta`. The last value of a gate counts.
    static func parse(_ text: String) throws(FlagError) -> [String: Bool] {
        var values: [String: Bool] = [:]
        for item in Blanks.items(text) {
            guard let equals = item.firstIndex(of: "=") else { throw FlagError(text: "missing bool value for \(item)") }
            let name = Blanks.items(String(item[..<equals])).joined()
            let word = Blanks.items(String(item[equals...].dropFirst())).joined()
            guard let value = GoLiteral.bool(word) else {
                throw FlagError(
                    text:
                        "invalid value of \(name)=\(word), err: strconv.ParseBool: parsing \(GoFormat.quoted(word)): invalid syntax"
                )
            }
            guard ["AllAlpha", "AllBeta"].contains(name) || all.contains(where: { $0.name == name }) else {
                throw FlagError(text: "unrecognized feature gate: \(name)")
            }
            values[name] = value
        }
        return values
    }

    /// The state of each gate, for `/metrics`. Call it after `apply`.
    static func states(_ settings: Settings) -> [FeatureGateState] {
        let values = (try? parse(settings.text("feature-gates"))) ?? [:]
        return all.map { gate in
            let given = values[gate.name] ?? values[gate.isBeta ? "AllBeta" : "AllAlpha"]
            let isEnabled = gate.option.map(settings.boolean) ?? given ?? gate.isBeta
            return FeatureGateState(name: gate.name, isBeta: gate.isBeta, isEnabled: isEnabled)
        }
    }

    /// Sets the option of each gate. A named gate and a given option both take precedence over `AllAlpha` and
    /// `AllBeta`.
    ///
    /// - Returns: Warnings about gates that have no effect.
    /// - Throws: `.verification` if a gate contradicts its option.
    static func apply(to settings: inout Settings) throws(StartupError) -> [StartupLogEvent] {
        guard let source = settings.source(of: "feature-gates"), let values = try? parse(settings.text("feature-gates"))
        else { return [] }
        var notices: [StartupLogEvent] = []
        for gate in all {
            let named = values[gate.name]
            guard let value = named ?? values[gate.isBeta ? "AllBeta" : "AllAlpha"] else { continue }
            guard let option = gate.option else {
                guard value != gate.isBeta else { continue }
                notices.log(.warning, "--feature-gates: \(gate.name)=\(value) has no effect in this version of etclite")
                continue
            }
            if !settings.isGiven(option) {
                settings.set(option, to: "\(value)", from: source)
            } else if named != nil, settings.boolean(option) != value {
                throw .verification(
                    "--\(OptionTable.experimentalPrefix)\(option)=\(!value) contradicts --feature-gates=\(gate.name)=\(value). Remove one of them"
                )
            }
        }
        return notices
    }
}
