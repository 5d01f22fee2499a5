import Foundation
import Testing

@Suite("Password costs and supplied hashes", .blocking)
struct PasswordSettingsTests {
    @Test("A hash from a client replaces a password, unless its cost is too high")
    func suppliedHashIsUsed() throws {
        let testDir = try TestDirectory()
        let server = try Server(testDir("data"))
        let client = V3JSONClient(port: server.port)
        func change(_ hash: String) throws -> Bool {
            try client.call("auth/user/changepw", ["name": "root", "hashedPassword": V3JSONClient.base64(hash)]) != nil
        }
        func logsIn(_ password: String) throws -> Bool {
            try client.call("auth/authenticate", ["name": "root", "password": password]) != nil
        }
        #expect(try client.call("auth/user/add", ["name": "root", "password": "old"]) != nil)
        #expect(try client.call("auth/user/grant", ["user": "root", "role": "root"]) != nil)
        // The password `secret`, hashed by Go.
        let saltAndKey = "naEN857FazXqUV7bFVvTHescYRfHd9qvXtz101m2XHCBI7ixq/G9q"
        #expect(try change("$2a$04$" + saltAndKey) && !change("$2a$31$" + saltAndKey))
        #expect(try client.call("auth/enable", [:]) != nil)
        #expect(try logsIn("secret") && !logsIn("old") && !logsIn(""))
    }

    @Test("--bcrypt-cost sets the cost of new hashes")
    func costFlagIsUsed() throws {
        let testDir = try TestDirectory()
        let server = try Server(
            testDir("data"), flags: ["--bcrypt-cost", "5"], environment: ["ETCLITE_BCRYPT_COST": ""])
        #expect(try V3JSONClient(port: server.port).call("auth/user/add", ["name": "a", "password": "p"]) != nil)
        #expect(try Program.etcliteutl("export", testDir("data"), testDir("out.db")).succeeded)
        #expect(try Files.read(testDir("out.db")).contains(Array("$2a$05$".utf8)))
    }
}
