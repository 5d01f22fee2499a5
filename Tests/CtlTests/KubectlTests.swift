import Testing

@testable import WriteCtl

@Suite("The errors of kubectl in kube revert")
struct KubectlTests {
    @Test(arguments: [#"{"data":{"p":"PRIVATE"}}"#, "map[data:map[p:PRIVATE]]"])
    func quotedObjectIsHiddenOnlyForASecret(object: String) {
        for isSecret in [false, true] {
            let text = Kubectl.errorText(Array("Invalid value: \(object)\n".utf8), isSecret: isSecret)
            #expect(text.hasPrefix("Invalid value") && text.contains("PRIVATE") != isSecret)
        }
    }

    @Test func deniedAdministratorOfKubeadmIsPointedToSuperAdmin() {
        let denied =
            #"Error from server (Forbidden): User "kubernetes-admin" cannot get resource "clusterrolebindings""#
        #expect(Kubectl.errorText(Array(denied.utf8), isSecret: false).hasSuffix("super-admin.conf"))
    }

    @Test func onlyAFailedConnectionToTheDefaultAddressAsksForKubeconfig() {
        let unconfigured =
            "The connection to the server localhost:8080 was refused - did you specify the right host or port?"
        #expect(Kubectl.errorText(Array(unconfigured.utf8), isSecret: false).contains("set KUBECONFIG"))
        let invalid = "Invalid value: localhost:8080"
        #expect(Kubectl.errorText(Array(invalid.utf8), isSecret: false) == invalid)
    }
}
