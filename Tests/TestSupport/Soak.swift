import Glibc

/// The switch between the normal test run and the long one of `tools/soak`, which sets `ETCLITE_SOAK=1`.
///
/// A test that can only be slow has the trait `.enabled(if: Soak.isEnabled, "runs in tools/soak")`.
package enum Soak {
    package static let isEnabled: Bool = getenv("ETCLITE_SOAK").map { String(cString: $0) } == "1"

    /// The number of seeds, rounds or items for this run.
    package static func count(_ normal: Int, soak: Int) -> Int { isEnabled ? soak : normal }

    /// The seeds for this run, from 1.
    package static func seeds(_ normal: UInt64, soak: UInt64) -> ClosedRange<UInt64> { 1...(isEnabled ? soak : normal) }
}
