import Foundation
import GoCompat
import Kubernetes
import Presentation
import Testing

@Suite(
    "Decoding the objects of a real cluster", .blocking,
    .enabled(
        if: ControlPlane.isAvailable, "needs kube-apiserver and kubectl, which tools/setup installs with micromamba"))
struct KubernetesDecodingTests {
    private let store: RevertFixture
    private let kubernetes: ControlPlane

    init() throws {
        store = try RevertFixture()
        kubernetes = try ControlPlane(
            in: store.testDir, store: [store.server.port], flags: ["--etcd-compaction-interval=0"])
    }

    @Test func yamlOfEveryObjectEqualsKubectlsAsData() throws {
        try createObjects()
        let resources = try kubectl("api-resources", "--verbs=watch", "-o", "name").split(separator: "\n").joined(
            separator: ",")
        let served = try documents(kubectl("get", resources, "-A", "-o", "json", "--show-managed-fields"))
            .flatMap { $0.member("items")?.elements ?? [] }
            // The same objects as the core events, converted.
            .filter { $0.member("apiVersion")?.scalarText != "events.k8s.io/v1" }
        let kinds = Set(served.compactMap { $0.member("kind")?.scalarText })
        #expect(kinds.count >= 55, "\(kinds.sorted())")

        // kubectl parses our YAML, and prints it in the same way as the served objects.
        let file = store.testDir("decoded.yaml")
        try Files.write(
            Array(try served.map { try storedYAML(of: $0) + "\n" }.joined(separator: "---\n").utf8), to: file)
        let decoded = try documents(
            kubectl("patch", "--local", "-f", file, "--type=merge", "-p", "{}", "-o", "json", "--show-managed-fields"))
        try #require(decoded.count == served.count)
        for (ours, theirs) in zip(decoded, served) where ours != theirs {
            let lines = [theirs, ours].map { $0.indented.components(separatedBy: "\n") }
            let diff = LineDiff.unified(from: lines[0], to: lines[1]).joined(separator: "\n")
            Issue.record("\(key(of: theirs)) differs from kubectl's:\n\(diff)")
        }

        try expectTableToEqualKubectl()

        // The programs show the same, without managedFields and Secret data.
        let shown = try Program.etcliteutl(
            "get", "--v3", "--pretty", store.testDir("data"), "/registry/limitranges/default/sample")
        #expect(try shown.text == kubectl("get", "limitrange", "sample", "-o", "yaml"))
        try kubectl("patch", "secret", "sample", "-p", #"{"stringData":{"password":"hunter3"}}"#)
        let history = try store.ctl("history", "/registry/secrets/default/sample")
        #expect(history.contains("~ data.password: (hidden) -> (hidden)"), "\(history)")
        #expect(!history.contains("hunter") && !history.contains(V3JSONClient.base64("hunter")), "\(history)")
    }

    /// Also runs the queries of the guide.
    private func expectTableToEqualKubectl() throws {
        let resources = "deploy,sts,ds,rs,job,cj,po,svc,cm,sa,pvc,ing,role,ns,crd,widgets"
        let served = try documents(kubectl("get", resources, "-A", "-o", "json")).flatMap {
            $0.member("items")?.elements ?? []
        }
        let shell = ShellSession(in: store.testDir, port: store.server.port)
        try shell(
            "etclitectl history /registry/ --prefix --into changes.db; etcliteutl dump data /registry/ --into cluster.db"
        )
        // The controllers go on writing, so each version is looked up in the history.
        let rows = try shell("sqlite3 changes.db 'select object from history where object is not null'").split(
            separator: "\n")
        let stored = Dictionary(
            grouping: try rows.map { row in
                var reader = JSONReader(Array(row.utf8))
                return try reader.parseDocument()
            }
        ) { $0.member("metadata", "resourceVersion")?.scalarText }
        #expect(Set(served.map { $0.member("kind")?.scalarText }).count == 16)
        for object in served {
            #expect(stored[object.member("metadata", "resourceVersion")?.scalarText] == [object], "\(key(of: object))")
        }
        #expect(
            try shell("sqlite3 cluster.db 'select count(*) from keys where kind is null or object is null'") == "0\n")

        let guide = try String(contentsOfFile: Repository.root + "/docs/sql.md", encoding: .utf8)
        let queries = guide.matches(of: /(?m)^sqlite3 (?:cluster|changes)\.db "[^"]*"/).map { String($0.0) }
        #expect(queries.count == 3)
        for query in queries {
            #expect(
                try !shell(query.replacing("'nginx:%'", with: "'%'").replacing("'pg-staging'", with: "''")).isEmpty,
                "\(query)")
        }
    }

    private func createObjects() throws {
        try #require(
            try eventually(within: 180, pause: ControlPlane.pollSeconds) {
                try kubernetes.names("serviceaccounts").contains("serviceaccount/default")
            })
        try kubectl(
            "apply", "--validate=false", "-f", Repository.root + "/Tests/EndToEndTests/Clients/kubernetes-kinds.yaml")
        let texts = Self.ambiguousStrings
        let widget: JSONValue = [
            "apiVersion": "example.com/v1", "kind": "Widget", "metadata": ["name": "strings"] as JSONValue,
            "list": texts,
            "map": JSONValue.object(texts.map { (Array($0.utf8), JSONValue($0)) }),
        ]
        let path = "/apis/example.com/v1/namespaces/default/widgets"
        let file = store.testDir("widget.json")
        try Files.write(Array(widget.line.utf8), to: file)
        try #require(
            try eventually(within: 90, pause: ControlPlane.pollSeconds) {
                try kubernetes.kubectl("create", "--raw", path, "-f", file).succeeded
            })
        for resource in ["controllerrevisions", "replicasets"] {
            try #require(
                try eventually(within: 180, pause: ControlPlane.pollSeconds) { try !kubernetes.names(resource).isEmpty }
            )
        }
    }

    /// Strings that YAML could read as something else: some chosen ones, and all sequences of up to three fragments.
    private static var ambiguousStrings: [String] {
        let fragments = ["", "a", "1", "e", ".", "-", ":", "#", " ", "\n", "\t"]
        let chosen = [
            "y", "No", "ON", "null", "~", "<<", "=", "0x1F", "0o7", "0b1", "1_000", "1e+3", ".inf", "2026-01-02",
            "1:30", "0x1p3",
            "2026-01-02 03:04:05", "1.2.3.4", "100m", "*a", "&a", "!a", "[a]", "{a}", "'", "\"\\", "a\r\nb",
            "a\n---\nb\n", "é😀",
            "a\n\u{85}", "\u{feff}", "\u{ffff}", "\u{e0001}", "\u{0}\u{1b}", "a\n\n b\n \n",
            String(repeating: "k", count: 1100),
        ]
        let pairs = fragments.flatMap { first in fragments.map { first + $0 } }
        return Set(chosen + pairs.flatMap { pair in fragments.map { pair + $0 } }).sorted()
    }

    private func key(of object: JSONValue) -> ObjectKey {
        let kind = (object.member("kind")?.scalarText ?? "").lowercased()
        let groups = [
            "widget": "example.com", "customresourcedefinition": "apiextensions.k8s.io",
            "apiservice": "apiregistration.k8s.io",
        ]
        let plural = (kind + "s").replacing(/ys$/, with: "ies").replacing(/sss$/, with: "sses")
        return ObjectKey(
            group: groups[kind] ?? "", resource: kind == "endpoints" ? kind : plural,
            namespace: object.member("metadata", "namespace")?.scalarText ?? "",
            name: object.member("metadata", "name")?.scalarText ?? "")
    }

    /// Reads at the object's own revision, because the controllers go on writing.
    private func storedYAML(of object: JSONValue) throws -> String {
        let key = key(of: object)
        let revision = object.member("metadata", "resourceVersion")?.scalarText ?? ""
        #expect(ObjectKey(key.bytes()) == key)
        let response = try store.v3.call(
            "kv/range", ["key": Data(key.bytes()).base64EncodedString(), "revision": revision])
        guard let state = (response?["kvs"] as? [[String: String]])?.first,
            let value = Data(base64Encoded: state["value"] ?? ""),
            let decoded = KubernetesObject(
                Array(value), modRevision: Int64(state["mod_revision"] ?? ""),
                options: .init(showsSecrets: true, showsManagedFields: true))
        else { throw Failure("\(key) is missing or cannot be decoded") }
        #expect(decoded.metadata.uid == object.member("metadata", "uid")?.scalarText)
        return decoded.tree.yaml
    }

    @discardableResult
    private func kubectl(_ arguments: String...) throws -> String {
        let run = try kubernetes.kubectl(arguments)
        guard run.succeeded else { throw Failure("kubectl \(arguments): \(run.text.suffix(3000))") }
        return run.text
    }

    /// Parses indented JSON objects that follow each other, after any warnings.
    private func documents(_ text: String) throws -> [JSONValue] {
        let objects = String(text.drop { $0 != "{" }).components(separatedBy: "\n}\n{").joined(separator: "},{")
        var reader = JSONReader(Array("[\(objects)]".utf8))
        return try reader.parseDocument().elements
    }
}
