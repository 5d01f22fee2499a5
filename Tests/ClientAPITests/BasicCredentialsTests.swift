import Testing

@testable import APICommon

@Suite("Basic credentials")
struct BasicCredentialsTests {
    @Test(
        "Padded base64 is accepted",
        arguments: [("YTpi", "b"), ("YTpiYw==", "bc"), ("YTpiY2Q=", "bcd"), ("YTpiYx==", "bc")])
    func paddedBase64IsAccepted(text: String, password: String) {
        let credentials = BasicCredentials(Array("Basic \(text)".utf8))
        #expect(credentials?.user == Array("a".utf8) && credentials?.password == Array(password.utf8))
    }

    @Test(
        "Wrong padding and characters outside the alphabet are rejected",
        arguments: ["YTpiYw", "YTpi=", "YTpi====", "YTpiY===", "YTpiYw=A", "YTo=YTpi", "YTpi Yw=", "YTpi-_AA"])
    func malformedBase64IsRejected(text: String) {
        #expect(BasicCredentials(Array("Basic \(text)".utf8)) == nil)
    }
}
