import Testing

@testable import Ctl

@Suite("v2 output formats")
struct RenderingTests {
    private func node(_ change: (inout KeyNode) -> Void) -> KeyNode {
        var node = KeyNode()
        change(&node)
        return node
    }

    private var file: KeyNode {
        node {
            $0.key = "/a/b/c"
            $0.value = "v3"
            $0.createdIndex = 8
            $0.modifiedIndex = 8
        }
    }

    @Test("The simple format prints the value, or the previous value after a deletion")
    func simpleFormatPrintsValueOrPreviousValue() {
        let set = KeyResponse(action: "set", node: file, index: 8)
        #expect(ResponseFormat.simple.text(of: set) == "v3\n")
        let delete = KeyResponse(action: "delete", node: node { $0.key = "/k" }, previous: file, index: 9)
        #expect(ResponseFormat.simple.text(of: delete) == "PrevNode.Value: v3\n")
        let conditional = KeyResponse(action: "compareAndDelete", node: KeyNode(), previous: file, index: 9)
        #expect(ResponseFormat.simple.text(of: conditional) == "\n")
        #expect(ResponseFormat(rawValue: "foo") == nil)
    }

    @Test("The extended format shows the previous value only when there is one, and no value after a deletion")
    func extendedFormatOmitsAbsentValues() {
        let previous = node { $0.value = "v2" }
        let set = KeyResponse(action: "set", node: file, previous: previous, index: 8)
        #expect(
            ResponseFormat.extended.text(of: set) == """
                Key: /a/b/c
                Created-Index: 8
                Modified-Index: 8
                PrevNode.Value: v2
                TTL: 0
                Index: 8

                v3

                """)
        let delete = KeyResponse(action: "delete", node: file, index: 9)
        #expect(ResponseFormat.extended.text(of: delete).hasSuffix("TTL: 0\nIndex: 9\n"))
    }

    @Test("The json format has etcdctl's fields in a fixed order")
    func jsonFormatHasEtcdctlFieldOrder() {
        let timed = node {
            $0.key = "/t"
            $0.value = "tval"
            $0.createdIndex = 10
            $0.modifiedIndex = 10
            $0.expiration = "2026-11-21T07:50:02.944210863Z"
            $0.ttl = 100
        }
        #expect(
            ResponseFormat.json.text(of: KeyResponse(action: "get", node: timed, index: 1))
                == #"{"action":"get","node":{"key":"/t","value":"tval","nodes":null,"#
                + #""createdIndex":10,"modifiedIndex":10,"#
                + #""expiration":"2026-11-21T07:50:02.944210863Z","ttl":100},"prevNode":null}"# + "\n")
        let directory = node {
            $0.key = "/a"
            $0.isDirectory = true
            $0.nodes = [file]
        }
        #expect(
            ResponseFormat.json.text(of: KeyResponse(action: "get", node: directory, index: 1))
                == #"{"action":"get","node":{"key":"/a","dir":true,"value":"","nodes":[{"key":"/a/b/c","value":"v3","#
                + #""nodes":null,"createdIndex":8,"modifiedIndex":8}],"createdIndex":0,"modifiedIndex":0},"#
                + #""prevNode":null}"# + "\n")
    }

    @Test("A request target has the base path and sorted parameters")
    func targetHasBasePathAndSortedParameters() {
        let request = ClusterRequest.get("k", sorted: true, quorum: false)
        #expect(request.target(below: "/") == "/v2/keys/k?quorum=false&recursive=false&sorted=true")
        #expect(ClusterRequest.members.target(below: "/base") == "/base/v2/members")
    }
}
