/// Reports the progress of a long operation: its stage, the amount done, and the total if known.
package typealias ProgressReport = (_ stage: String, _ done: UInt64, _ total: UInt64?) -> Void
