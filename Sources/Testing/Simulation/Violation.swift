/// A violated safety or liveness property, which ends the run.
package struct Violation: Error, Equatable, CustomStringConvertible {
    package var property: String
    package var text: String

    package init(_ property: String, _ text: String) {
        self.property = property
        self.text = text
    }

    package var description: String { "\(property): \(text)" }
}
