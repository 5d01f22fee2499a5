import Raft
import Testing

@Suite("Raft value types")
struct TypesTests {
    @Test("A member ID prints as in etcd, and parses from 1 to 16 hex digits only")
    func memberIDRoundTripsAsHex() {
        #expect(MemberID(0x8e9e_05c5_2164_694d).description == "8e9e05c52164694d")
        #expect(MemberID(0xabc).description == "abc")
        #expect(MemberID(hex: "8e9e05c52164694d") == MemberID(0x8e9e_05c5_2164_694d))
        #expect(MemberID(hex: "ffffffffffffffff") == MemberID(.max))
        for text in ["", "8e9e05c52164694d0", "xyz", "-1 ", "0x1", "+1", "-0"] {
            #expect(MemberID(hex: text) == nil, "\(text)")
        }
    }

    @Test("The previous index saturates at zero")
    func previousIndexSaturatesAtZero() {
        #expect(Index(0).previous == 0)
        #expect(Index(5).previous == 4)
        #expect(Index(5).next == 6)
    }
}
