import Foundation
import TestSupport
import Testing

/// Only renders the chart. `tools/release-tests/kubernetes/chart.py` runs it.
@Suite(
    "The Helm chart", .blocking,
    .enabled(if: ControlPlane.hasHelm, "needs Helm, which tools/setup installs with micromamba"))
struct ChartTests {
    private static let options = [
        "replicas=5", "tls.existingSecret=mine", "tls.clients=false",
        "archive.volume.persistentVolumeClaim.claimName=kept",
        "archive.retention=30d", "restore.path=/archive/old", "prometheus.monitor=true", "prometheus.rules=true",
        "networkPolicy.enabled=false", "resources.limits.memory=7Gi", "nodeSelector.disk=fast",
        "extraArgs={--log-level=warn}",
    ]

    private func helm(_ command: [String], values: [String]) throws -> Run {
        let settings = (["image=example"] + values).flatMap { ["--set", $0] }
        let program = Repository.root + "/.build-clients/kubernetes/bin/helm"
        return try Run(program, command + [Repository.root + "/tools/packaging/chart"] + settings, seconds: 300)
    }

    private func render(_ values: [String]) throws -> String {
        let run = try helm(["template", "etclite", "--namespace", "shop"], values: values)
        try #require(run.succeeded, "\(run.text)")
        return run.text
    }

    @Test(arguments: [[], options]) func lintFindsNothing(values: [String]) throws {
        let run = try helm(["lint", "--strict"], values: values)
        #expect(run.succeeded, "\(run.text)")
    }

    @Test func valuesReplaceTheDefaults() throws {
        let plain = try render([])
        let changed = try render(Self.options)
        for text in ["replicas: 3", "kind: Secret", "--client-cert-auth", "kind: NetworkPolicy"] {
            #expect(plain.contains(text) && !changed.contains(text), "\(text)")
        }
        for text in [
            "--auto-join", "--peer-client-cert-auth", "--auto-compaction-retention=1h", "kind: PodDisruptionBudget",
        ] {
            #expect(plain.contains(text) && changed.contains(text), "\(text)")
        }
        let additions = [
            "etclite-4=https://etclite-4.etclite-peers.shop.svc:2380", #"secretName: "mine""#, "claimName: kept",
            "--archive-retention=30d", #"ETCD_INITIAL_RESTORE: "/archive/old""#, "kind: PodMonitor",
            "alert: EtcliteNoLeader",
            #""memory":"7Gi""#, #""disk":"fast""#, "--log-level=warn",
        ]
        for text in additions { #expect(!plain.contains(text) && changed.contains(text), "\(text)") }
    }

    @Test(arguments: [
        ("image=", "--set image="), ("replicas=2", "replicas"), ("tls.existingsecret=mine", "existingsecret"),
    ])
    func wrongValueIsRejectedByName(value: String, message: String) throws {
        let run = try helm(["template"], values: [value])
        #expect(!run.succeeded && run.text.contains(message), "\(run.text)")
    }
}
