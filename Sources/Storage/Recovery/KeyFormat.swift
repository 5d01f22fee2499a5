import Presentation

/// The form in which the offline commands print and accept keys.
package typealias KeyFormat = Presentation.KeyFormat
