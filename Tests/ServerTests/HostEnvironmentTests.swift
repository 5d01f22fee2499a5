import Discovery
import Glibc
import GoCompat
import Testing

@testable import Server

@Suite("Host environment queries")
struct HostEnvironmentTests {
    private let live = HostEnvironment.live

    @Test("Files and directories are read, and errors use Go's wording")
    func fileErrorsUseGoWording() throws {
        var template = "/tmp/etclite-options-XXXXXX".utf8CString.map { $0 }
        try #require(mkdtemp(&template) != nil)
        let path = String(decoding: template.dropLast().map { UInt8(bitPattern: $0) }, as: UTF8.self)
        defer { rmdir(path) }
        let file = path + "/c.yml"
        let descriptor = open(file, O_WRONLY | O_CREAT, 0o600)
        #expect(write(descriptor, "name: é\n", 9) == 9)
        close(descriptor)
        #expect(live.readFile(file) == .bytes(Array("name: é\n".utf8)))
        #expect(live.list(path) == .names(["c.yml"]))
        #expect(live.list(file) == .failed("not a directory"))
        unlink(file)
        #expect(live.readFile(file) == .failed("no such file or directory"))
        #expect(live.readFile(path) == .failed("is a directory"))
        #expect(live.list(file) == .missing)
    }

    @Test("The size of a config file is limited")
    func configFileSizeIsLimited() {
        #expect(live.readFile("/dev/zero") == .failed("larger than 1 MiB"))
    }

    @Test("Loopback is a local address; documentation addresses and names are not")
    func onlyLocalAddressesAreRecognised() {
        #expect(live.isLocalAddress("127.0.0.1"))
        #expect(!live.isLocalAddress("192.0.2.55"))
        #expect(!live.isLocalAddress("node1"))
        #expect(live.resolve("127.0.0.1") == "127.0.0.1")
        #expect(live.resolve("no host") == nil)
        if let address = live.defaultAddress() { #expect(HostAndPort.isAddress(address)) }
    }

    @Test("The descriptor limit has a plausible value")
    func descriptorLimitIsPlausible() {
        #expect(live.fileDescriptorLimit() > 0)
    }
}
