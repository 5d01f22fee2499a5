import History

/// The sum of the writes that people and pipelines made to one key. It keeps two states, however many writes there are.
package struct EditedObject {
    enum Write {
        case creation(manager: String?)
        case update(from: ObjectSettings, to: ObjectSettings, fields: [FieldChange], manager: String?)
        case deletion
        /// An update of a value that is encrypted or cannot be decoded.
        case unreadable
    }

    package static let unknownManager = "unknown"

    package let key: ObjectKey
    /// These writes are without their values.
    package let first: KeyChange
    package private(set) var creation: (change: KeyChange, manager: String)?
    package private(set) var deletion: KeyChange?
    package private(set) var firstEdit: KeyChange?
    package private(set) var isUnreadable = false
    var isSelected = false

    /// The state before the first edit, with what controllers have written since.
    private(set) var before: ObjectSettings?
    /// The stored value after the last edit.
    private(set) var after: [UInt8]?
    /// For each edited field, the index of each manager's last write.
    private(set) var writes: [FieldPath: [String: UInt64]] = [:]
    /// For each claim that an edit added or removed, whether it existed at first.
    private(set) var earlierClaims: [ManagedFields.Claim: Bool] = [:]
    private var deletedValue: [UInt8]?

    init(_ key: ObjectKey, first: KeyChange) {
        self.key = key
        self.first = first.withoutValues
    }

    mutating func add(_ write: Write, _ change: KeyChange) {
        switch write {
        case .creation(let manager):
            creation = (change.withoutValues, manager ?? Self.unknownManager)
            let (replaced, value) = (deletedValue, change.after?.value ?? [])
            (deletion, deletedValue) = (nil, nil)
            // Deleting an object and creating it again is a common way to overwrite it.
            guard let replaced, replaced != value else { return }
            guard let old = ObjectSettings(replaced), let new = ObjectSettings(value) else { return add(.unreadable, change) }
            add(.update(from: old, to: new, fields: new.changes(from: old), manager: manager), change)
        case .update(let old, let new, let fields, let manager):
            firstEdit = firstEdit ?? change.withoutValues
            before = before ?? old
            after = change.after?.value
            for field in fields { writes[field.place, default: [:]][manager ?? Self.unknownManager] = change.index }
            if fields.count == FieldChange.maxCount { isUnreadable = true }
            let claims = old.managedFields.claims
            for claim in claims.symmetricDifference(new.managedFields.claims) where earlierClaims[claim] == nil {
                earlierClaims[claim] = claims.contains(claim)
            }
        case .deletion: (deletion, deletedValue) = (change.withoutValues, change.before?.value)
        case .unreadable:
            firstEdit = firstEdit ?? change.withoutValues
            isUnreadable = true
        }
    }

    /// A controller has overwritten these fields, as an autoscaler does, so nothing is left of their edits.
    mutating func forget(_ places: [FieldPath]) { for place in places { writes[place] = nil } }

    /// Notes a controller's write. A later edit of its fields goes back to these values, such as a renewed certificate.
    mutating func addDerived(_ places: [FieldPath], in state: ObjectSettings) {
        forget(places)
        let unedited = places.filter { place in !writes.keys.contains { $0.overlaps(place) } }
        before = before?.adopting(unedited, from: state)
    }

    /// Whether an object that still exists was edited. `ObjectEdit` has the fields, if they can be compared.
    package var isEdited: Bool { deletion == nil && (isUnreadable || !writes.isEmpty) }
}
