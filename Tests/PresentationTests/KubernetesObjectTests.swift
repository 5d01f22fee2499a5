import GoCompat
import Kubernetes
import Presentation
import Testing

/// `KubernetesDecodingTests` compares the decoding with kubectl's.
@Suite("Kubernetes objects")
struct KubernetesObjectTests {
    private func decode(_ value: [UInt8]) throws -> KubernetesObject { try #require(KubernetesObject(value)) }

    private func widget(spec: String) throws -> KubernetesObject {
        try decode(bytes(#"{"apiVersion":"example.com/v1","kind":"Widget","metadata":{},"spec":\#(spec)}"#))
    }

    private func secret(_ password: String) -> [UInt8] {
        let applied = entry(
            12, "kubectl.kubernetes.io/last-applied-configuration", #"{"stringData":{"a":"\#(password)"}}"#)
        return stored(
            kind: "Secret",
            field(1, applied, entry(12, "meta.helm.sh/release-name", "shop"), entry(12, "token", "hunter")),
            entry(2, "a", password), entry(2, "b", "same"))
    }

    @Test func keysAreParsedAndRebuilt() {
        let keys = [
            "pods/shop/web": ObjectKey(resource: "pods", namespace: "shop", name: "web"),
            "minions/a.example.com": ObjectKey(resource: "nodes", name: "a.example.com"),
            "services/endpoints/shop/web": ObjectKey(resource: "endpoints", namespace: "shop", name: "web"),
            "example.com/services/shop/a": ObjectKey(
                group: "example.com", resource: "services", namespace: "shop", name: "a"),
        ]
        for (path, key) in keys {
            #expect(ObjectKey(bytes("/registry/" + path)) == key)
            #expect(key.bytes(prefix: "kubernetes.io/") == bytes("/kubernetes.io/" + path))
        }
        for rest in [
            "", "/", "/health", "/pods//a", "/pods/a/b/c", "/services/specs", "/example.com/widgets", "2/pods/a/b",
        ] {
            #expect(ObjectKey(bytes("/registry" + rest)) == nil)
        }
    }

    @Test func metadataIsTheSameInProtobufAndJSON() throws {
        let owner = field(13, field(1, "Job"), field(3, "j"), field(4, "u0"), field(5, "batch/v1"))
        let value = stored(
            kind: "Pod", field(1, field(1, "p"), field(5, "u1"), field(9, [0x08, 60]), owner, field(14, "hold")))
        let metadata = try #require(ObjectMetadata(value))
        #expect(metadata.uid == "u1" && metadata.finalizers == ["hold"])
        #expect(metadata.owners.map(\.uid) == ["u0"] && metadata.deletionTimestamp == "1970-01-01T00:01:00Z")
        #expect(try ObjectMetadata(bytes(decode(value).tree.line)) == metadata)
        #expect(
            ObjectMetadata(bytes(#"{"kind":"Pod"}"#)) == nil && ObjectMetadata(bytes("k8s:enc:aescbc:v1:k:x")) == nil)
    }

    @Test func zeroIsShownOnlyForPointersAndRequiredFields() throws {
        // `replicas` is a pointer, and `minReadySeconds` is not.
        let tree = try decode(stored(kind: "Deployment", apiVersion: "apps/v1", field(2, [0x08, 0, 0x28, 0]))).tree
        let spec =
            #"{"replicas":0,"selector":null,"strategy":{},"template":{"metadata":{},"spec":{"containers":null}}}"#
        #expect(tree.member("spec")?.line == spec)
    }

    @Test func wrappedStringListIsAnArray() throws {
        let extra = field(2, field(6, field(1, "scopes"), field(2, field(1, "a"), field(1, "b"))))
        let tree = try decode(stored(kind: "CertificateSigningRequest", apiVersion: "certificates.k8s.io/v1", extra))
            .tree
        #expect(tree.member("spec", "extra")?.line == #"{"scopes":["a","b"]}"#)
    }

    @Test func unknownAndMistypedFieldsKeepTheirNumbers() throws {
        let tree = try decode(stored(kind: "ConfigMap", field(4, "text"), field(99, "a"), field(99, "b"))).tree
        #expect(tree.line == #"{"4":"text","99":["a","b"],"apiVersion":"v1","kind":"ConfigMap","metadata":{}}"#)
    }

    @Test func managedFieldsAndResourceVersionAppearOnRequest() throws {
        let value = stored(kind: "ConfigMap", field(1, field(17, field(7, field(1, #"{"f:data":{}}"#)))))
        #expect(try decode(value).tree.member("metadata")?.line == "{}")
        let full = KubernetesObject(value, modRevision: 7, options: .init(showsManagedFields: true))
        #expect(
            full?.tree.member("metadata")?.line
                == #"{"managedFields":[{"fieldsV1":{"f:data":{}}}],"resourceVersion":"7"}"#)
        #expect(try KubernetesObject(value, modRevision: 7)?.diff(from: decode(value)) == [])
    }

    @Test func secretDataIsHiddenInEveryEncoding() throws {
        let revealed = try #require(KubernetesObject(secret("hunter"), options: .init(showsSecrets: true)))
        #expect(revealed.tree.yaml.contains("a: aHVudGVy") && !revealed.hidesSecrets)
        #expect(
            try decode(secret("hunter")).hidesSecrets
                && ValueDisplay(secret("hunter")).text.contains("release-name: shop"))
        let values = [
            secret("hunter"), bytes(revealed.tree.line), bytes(revealed.tree.line + "}"),
            stored(kind: "Secret", entry(2, "a", "hunter"), [0x10, 1]),
            stored(kind: "Secret", entry(2, "a", "hunter"), [0xff]),
        ]
        for value in values {
            let text = ValueDisplay(value).text
            #expect(text.contains("Secret") && !text.contains("hunter") && !text.contains("aHVudGVy"), "\(text)")
        }
    }

    @Test func diffNamesChangedSecretDataWithoutShowingIt() throws {
        #expect(
            try decode(secret("new")).diff(from: decode(secret("old"))) == [
                "~ data.a: (hidden) -> (hidden)",
                "~ metadata.annotations.kubectl.kubernetes.io/last-applied-configuration: (hidden) -> (hidden)",
            ])
        let added = try decode(secret("new")).diff(from: decode(stored(kind: "Secret")))
        #expect(added.last == #"+ data: {"a":"(hidden)","b":"(hidden)"}"#)
    }

    @Test func diffMatchesListElementsByName() throws {
        let old = try widget(spec: #"{"args":["a"],"env":[{"name":"B","value":"1"}],"paused":true}"#)
        let new = try widget(spec: #"{"args":["a","b"],"env":[{"name":"A"},{"name":"B","value":1}]}"#)
        #expect(
            new.diff(from: old) == [
                #"~ spec.args: ["a"] -> ["a","b"]"#, #"~ spec.env[name=B].value: "1" -> 1"#,
                #"+ spec.env[name=A]: {"name":"A"}"#,
                "- spec.paused: true",
            ])
    }

    @Test func diffShowsAChangedOrder() throws {
        let diff = try widget(spec: #"[{"name":"b"},{"name":"a"}]"#).diff(
            from: widget(spec: #"[{"name":"a"},{"name":"b"}]"#))
        #expect(diff == ["~ spec[0].name: a -> b", "~ spec[1].name: b -> a"])
    }

    @Test func diffOfLongTextShowsTheChangedLines() throws {
        let start = String(repeating: #"same\n"#, count: 50)
        let diff = try widget(spec: "\"\(start)new\"").diff(from: widget(spec: "\"\(start)old\""))
        #expect(diff == ["~ spec:", "     same", "     same", "     same", "-    old", "+    new"])
    }

    @Test func yamlQuotesOnlyAmbiguousStrings() throws {
        let spec = try widget(spec: #"[["no","1e3"],{"a":["100m","a: b"],"b":"x\ny"},[],"\udb40\udc01"]"#).tree.member(
            "spec")
        let expected = #"""
            - - "no"
              - "1e3"
            - a:
              - 100m
              - "a: b"
              b: |-
                x
                y
            - []
            - "\U000e0001"
            """#
        #expect(spec?.yaml == expected)
    }

    @Test func objectsThatExpandTooMuchAreNotDecoded() {
        let containers = Array(repeatElement(field(2, ""), count: 50_000).joined())
        #expect(KubernetesObject(stored(kind: "Pod", field(2, containers))) == nil)
        let versions = repeatElement("{}", count: 5000).joined(separator: ",")
        let crd =
            #"{"apiVersion":"apiextensions.k8s.io/v1beta1","kind":"C","metadata":{},"spec":{"versions":[\#(versions)]}}"#
        #expect(KubernetesObject(bytes(crd)) == nil)
    }
}
