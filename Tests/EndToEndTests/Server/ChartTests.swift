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

    private static let bucket = ["archive.remote=s3:backups", "archive.existingSecret=keys"]

    private func helm(_ command: [String], values: [String]) throws -> Run {
        let settings = (["image=example"] + values).flatMap { ["--set", $0] }
        let program = Repository.root + "/.build-clients/kubernetes/bin/helm"
        return try Run(program, command + [Repository.root + "/tools/packaging/chart"] + settings, seconds: 300)
    }

    private func render(_ values: [String], flags: [String] = []) throws -> String {
        let run = try helm(["template", "etclite", "--namespace", "shop"] + flags, values: values)
        try #require(run.succeeded, "\(run.text)")
        return run.text
    }

    private func render(_ template: String, _ values: [String]) throws -> String {
        try render(values, flags: ["--show-only", "templates/\(template).yaml"])
    }

    @Test(arguments: [[], options, bucket + ["replicas=1", "auth.existingSecret=root", "serviceAccount.create=true"]])
    func lintFindsNothing(values: [String]) throws {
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

    @Test(arguments: [("s3:backups", "s3:backups/"), ("s3:backups/", "s3:backups/"), ("vault:", "vault:")])
    func membersAndJobUseOnePathWithNamespaceAndRelease(remote: String, prefix: String) throws {
        let text = try render(["archive.remote=\(remote)", "fullnameOverride=store"])
        #expect(text.ranges(of: #""--archive-remote=\#(prefix)shop/etclite""#).count == 3)
        #expect(text.contains(#"ETCD_INITIAL_RESTORE: "\#(prefix)shop/etclite""#))
        #expect(text.contains("store-0=https://store-0.store-peers.shop.svc:2380"))
        #expect(!text.contains("mark-new"))
    }

    @Test(arguments: ["https://git.example.com/etclite", "https://git.example.com/etclite/"])
    func runbookBasePrecedesThePathOfEachRunbook(base: String) throws {
        let text = try render("prometheus", ["prometheus.rules=true", "prometheus.runbookBase=\(base)"])
        let links = text.ranges(of: "runbook_url: 'https://git.example.com/etclite/docs/")
        #expect(!links.isEmpty && links.count == text.ranges(of: "- alert: ").count)
    }

    @Test func restorePathWinsOverTheRemote() throws {
        let text = try render("configmap", Self.bucket + ["restore.path=/tmp/backup.db"])
        #expect(text.contains(#"ETCD_INITIAL_RESTORE: "/tmp/backup.db""#) && !text.contains("s3:"))
    }

    @Test func jobPrunesUnlessTheRetentionIsForever() throws {
        #expect(try render("archive-job", Self.bucket).contains("--retention=30d"))
        let text = try render("archive-job", Self.bucket + ["archive.retention=forever"])
        #expect(text.contains("verify") && !text.contains("prune") && !text.contains("initContainers"))
    }

    @Test(arguments: [[], bucket, ["restore.path=/tmp/backup.db"]])
    func guardAgainstAnEmptyClusterYieldsToARestore(values: [String]) throws {
        let flag = "--initial-cluster-state=existing"
        #expect(try render(values + ["extraArgs={\(flag)}"]).contains(flag) == values.isEmpty)
    }

    @Test(arguments: [true, false]) func rootPasswordReachesTheServerAndTheCommands(usesTLS: Bool) throws {
        let values = ["auth.existingSecret=root", "auth.passwordKey=word", "tls.clients=\(usesTLS)"]
        let members = try render("statefulset", values)
        #expect(members.contains("--initial-root-password-file=") && members.contains(#"key: "word", path: password"#))
        for text in [members, try render("test", values)] {
            #expect(text.contains("ETCDCTL_USER") && text.contains(#"{name: "root", key: "word"}"#))
        }
    }

    @Test(arguments: [("auto", false, true), ("auto", true, false), ("true", true, true), ("false", false, false)])
    func userIDsCanBeLeftToThePlatform(value: String, isOpenShift: Bool, isFixed: Bool) throws {
        let flags = isOpenShift ? ["--api-versions", "security.openshift.io/v1"] : []
        let text = try render(Self.bucket + ["fixedUserID=\(value)"], flags: flags)
        for field in ["runAsUser", "runAsGroup", "fsGroup"] { #expect(text.contains(#""\#(field)":"#) == isFixed) }
    }

    @Test(arguments: ["statefulset", "archive-job", "test", "rollback-guard"])
    func podSettingsReachEveryPod(template: String) throws {
        let settings = [
            "podLabels.team=shop": #""team":"shop""#, "podAnnotations.mesh=none": #""mesh":"none""#,
            "serviceAccount.annotations.role=backup": #"serviceAccountName: "etclite""#,
            "priorityClassName=high": #"priorityClassName: "high""#, "podSecurityContext.fsGroup=0": #""fsGroup":0"#,
            "containerSecurityContext.readOnlyRootFilesystem=false": #""readOnlyRootFilesystem":false"#,
        ]
        let values = ["replicas=1", #"podLabels.app\.kubernetes\.io/name=stolen"#] + Array(settings.keys)
        let text = try render(template, Self.bucket + values)
        for expected in settings.values { #expect(text.contains(expected), "\(expected)") }
        #expect(!text.contains("stolen"))
    }

    @Test(arguments: ["statefulset", "archive-job"]) func extrasReachAllThatUseTheBucket(template: String) throws {
        let names = ["extraEnv", "extraEnvFrom", "extraVolumes", "extraVolumeMounts"]
        let text = try render(template, Self.bucket + names.map { "\($0)[0].name=\($0)" })
        for name in names { #expect(text.contains(#"{"name":"\#(name)"}"#), "\(name)") }
        #expect(text.contains("RCLONE_CONFIG") && text.contains(#"secretName: "keys""#))
    }

    @Test func spreadConstraintCountsTheMembers() throws {
        let text = try render("statefulset", ["topologySpreadConstraints[0].topologyKey=zone"])
        #expect(text.contains(#""app.kubernetes.io/name":"etclite"}},"topologyKey":"zone"}"#))
    }

    /// As after `helm upgrade --reuse-values` from a chart that lacked the value.
    @Test(arguments: [
        "auth", "auth.passwordKey", "archive.job", "archive.job.schedule", "archive.job.verifyLast", "serviceAccount",
    ])
    func missingValueIsRejectedByName(name: String) throws {
        let run = try helm(["template"], values: [name + "=null"])
        let last = try #require(name.components(separatedBy: ".").last)
        #expect(!run.succeeded && run.text.contains("schema") && run.text.contains(last), "\(run.text)")
    }

    @Test func optionalValuesMayBeNull() throws {
        let values = Self.bucket + ["tls.existingSecret=mine"]
        let names = [
            "fullnameOverride", "extraEnv", "extraEnvFrom", "extraVolumes", "extraVolumeMounts",
            "podLabels", "podAnnotations", "fixedUserID", "podSecurityContext",
            "containerSecurityContext", "priorityClassName", "topologySpreadConstraints",
        ]
        #expect(try render(values + names.map { $0 + "=null" }) == render(values))
    }

    @Test(arguments: [
        ("archive.remote=backups", "remote"), ("archive.existingSecret=keys", "archive.remote"),
        ("fullnameOverride=a.b", "fullnameOverride"),
        ("podAnnotations.etclite/force-new-cluster=t", "force-new-cluster"),
        ("image=", "--set image="), ("replicas=2", "replicas"), ("tls.existingsecret=mine", "existingsecret"),
    ])
    func wrongValueIsRejectedByName(value: String, message: String) throws {
        let run = try helm(["template"], values: [value])
        #expect(!run.succeeded && run.text.contains(message), "\(run.text)")
    }
}
