/// A reading of the monotonic clock, whose origin is arbitrary. It has no meaning on another host or after a reboot, so
/// it is never stored or sent.
///
/// Durations and wall-clock times are `Int64` nanoseconds. Comparing one of them with this type is a compile error.
///
/// Every operator is defined here, because the generic defaults of `Comparable` are slow in unoptimized builds.
@usableFromInline
package struct MonotonicTime: Comparable, Sendable {
    /// The time since the clock's origin.
    @usableFromInline package let nanoseconds: Int64

    @inlinable package init(_ nanoseconds: Int64) { self.nanoseconds = nanoseconds }

    /// The clock's origin.
    @inlinable package static var zero: MonotonicTime { MonotonicTime(0) }
    /// Earlier than every reading. It is only for comparisons, because the time since it overflows.
    @inlinable package static var min: MonotonicTime { MonotonicTime(.min) }
    /// Later than every reading.
    @inlinable package static var max: MonotonicTime { MonotonicTime(.max) }

    @inlinable package static func == (left: Self, right: Self) -> Bool { left.nanoseconds == right.nanoseconds }
    @inlinable package static func < (left: Self, right: Self) -> Bool { left.nanoseconds < right.nanoseconds }
    @inlinable package static func <= (left: Self, right: Self) -> Bool { left.nanoseconds <= right.nanoseconds }
    @inlinable package static func > (left: Self, right: Self) -> Bool { left.nanoseconds > right.nanoseconds }
    @inlinable package static func >= (left: Self, right: Self) -> Bool { left.nanoseconds >= right.nanoseconds }

    @inlinable package static func + (time: Self, duration: Int64) -> Self { Self(time.nanoseconds + duration) }
    @inlinable package static func - (time: Self, duration: Int64) -> Self { Self(time.nanoseconds - duration) }
    @inlinable package static func += (time: inout Self, duration: Int64) { time = time + duration }
    /// The nanoseconds from `start` to `end`.
    @inlinable package static func - (end: Self, start: Self) -> Int64 { end.nanoseconds - start.nanoseconds }
}
