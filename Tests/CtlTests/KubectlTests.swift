import Testing

@testable import InspectCtl

@Suite("The errors of kubectl in kube revert")
struct KubectlTests {
    @Test(arguments: [#"{"data":{"p":"PRIVATE"}}"#, "map[data:map[p:PRIVATE]]"])
    func quotedObjectIsHiddenOnlyForASecret(object: String) {
        for isSecret in [false, true] {
            let text = Kubectl.errorText(Array("Invalid value: \(object)\n".utf8), isSecret: isSecret)
            #expect(text.hasPrefix("Invalid value") && text.contains("PRIVATE") != isSecret)
        }
    }
}
