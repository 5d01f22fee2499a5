import Testing

@testable import ProcessStart

@Suite("Process arguments")
struct ProcessStartTests {
    @Test("Arguments fall back to the kernel's copy, and are nil rather than empty if that fails")
    func argumentsFallBackToKernel() {
        #expect(ProcessArguments.choose(["a", "b"]) { Array("x\0".utf8) } == ["a", "b"])
        #expect(ProcessArguments.choose([]) { Array("etclite\0--name\0\0é\0".utf8) } == ["etclite", "--name", "", "é"])
        #expect(ProcessArguments.choose([]) { [] } == nil)
        #expect(ProcessArguments.choose([]) { nil } == nil)
        #expect(ProcessArguments.all?.isEmpty == false)
    }
}
