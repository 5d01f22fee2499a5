import GoCompat
import History
import Kubernetes
import OperatorText
import Presentation

extension FuzzTarget {
    /// Input: records that are each tried as a key and as a stored value. Each object is compared with the one before
    /// it.
    ///
    /// A record `APIVERSION KIND BODY` is also wrapped as a protobuf object, so that mutations need not keep its
    /// lengths right.
    static let kubernetes = FuzzTarget(name: "kubernetes") {
        let metadata = protobufField(1, protobufField(1, bytes("web")) + protobufField(8, [0x08, 60]))
        let entry = protobufField(1, bytes("a")) + protobufField(2, bytes("one\ntwo"))
        let crd = """
            {"apiVersion":"apiextensions.k8s.io/v1beta1","kind":"CustomResourceDefinition",\
            "metadata":{"finalizers":["a"],"ownerReferences":[{"uid":"u"}]},"spec":{"versions":[{"name":"v1"}],"validation":{}}}
            """
        let pod = bytes("v1 Pod ") + metadata + protobufField(2, protobufField(2, entry))
        let secret = bytes("v1 Secret ") + metadata + protobufField(2, entry)
        return [pod, secret, bytes(crd)].map { Records.join([$0, $0, bytes("/registry/services/specs/shop/web")]) }
    } run: { input in
        var previous: KubernetesObject?
        var previousValue: [UInt8] = []
        for record in Records.split(input) {
            _ = ObjectKey(record)?.bytes()
            for value in [record, wrapObject(record)] {
                let display = ValueDisplay(value, of: record)
                var output = display.lines + [display.summary]
                if let object = KubernetesObject(value, modRevision: 1, options: .init(showsManagedFields: true)) {
                    output += [object.tree.yaml] + object.diff(from: previous ?? object)
                    output += revertPreview(from: previousValue, to: value)
                    previous = object
                    previousValue = value
                }
                let text = output.joined()
                precondition(SafeText.printable(text) == text, "the output is not safe for a terminal")
                precondition(text.utf8.count < 1000 * (input.count + 100), "the output is out of proportion")
            }
        }
        return previous != nil
    }
}

private func revertPreview(from old: [UInt8], to new: [UInt8]) -> [String] {
    var log = EditLog(selection: DeletionSelection())
    log.add(
        KeyChange(
            space: .v3, key: bytes("/registry/configmaps/shop/web"), index: 2, revision: 2, time: 0, user: nil,
            client: [],
            action: .put,
            before: KeyState(value: old, created: 1, modified: 1), after: KeyState(value: new, created: 1, modified: 2))
    )
    guard let edit = log.edited.first.flatMap({ ObjectEdit($0) }) else { return [] }
    if let patches = try? edit.patches(for: new) { _ = ReferenceCheck().objects(neededBy: patches, of: edit.key) }
    _ = log.rollback(of: edit)
    return edit.lines(isReversed: true)
}

private func wrapObject(_ record: [UInt8]) -> [UInt8] {
    let parts = record.split(separator: UInt8(ascii: " "), maxSplits: 2).map { Array($0) }
    guard parts.count == 3 else { return [] }
    let type = protobufField(1, parts[0]) + protobufField(2, parts[1])
    return bytes("k8s\0") + protobufField(1, type) + protobufField(2, parts[2])
}

private func protobufField(_ number: Int, _ body: [UInt8]) -> [UInt8] {
    func varint(_ value: Int) -> [UInt8] {
        value < 0x80 ? [UInt8(value)] : [UInt8(value & 0x7f | 0x80)] + varint(value >> 7)
    }
    return varint(number << 3 | 2) + varint(body.count) + body
}
