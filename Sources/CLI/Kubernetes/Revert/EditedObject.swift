import History

/// The sum of the selected writes to one key. It keeps two states, however many writes there are.
package struct EditedObject {
    enum Write {
        case creation(manager: String?)
        case update(from: ObjectSettings, to: ObjectSettings, fields: [FieldChange], manager: String?)
        case deletion
        /// An update of a value that is encrypted or cannot be decoded.
        case unreadable
    }

    /// The reason why `kube revert` leaves the writes.
    package enum Doubt {
        /// A controller may have made them.
        case controller
        /// The object was created in the selected time, so they may be part of setting it up.
        case newObject
    }

    package static let unknownManager = "unknown"

    package let key: ObjectKey
    /// These writes are without their values.
    package let first: KeyChange
    package private(set) var creation: (change: KeyChange, manager: String)?
    package private(set) var deletion: KeyChange?
    package private(set) var firstEdit: KeyChange?
    package private(set) var isUnreadable = false
    package private(set) var doubt: Doubt?
    var isSelected = false

    /// The state before the first edit, with what other writes have put into unedited fields since.
    private(set) var before: ObjectSettings?
    /// The stored value after the last edit.
    private(set) var after: [UInt8]?
    /// For each edited field, the index of each manager's last write.
    private(set) var writes: [FieldPath: [String: UInt64]] = [:]
    /// For each claim that an edit added or removed, whether it existed at first.
    private(set) var earlierClaims: [ManagedFields.Claim: Bool] = [:]
    /// The edited fields to which another write has given a value of its own, each with the manager of that write.
    private(set) var sharedFields: [FieldPath: String] = [:]
    /// The fields whose first write was that of a revert, so that their earlier values are the bad ones.
    private(set) var repairedFields: Set<FieldPath> = []
    private(set) var deletedValue: [UInt8]?

    init(_ key: ObjectKey, first: KeyChange) {
        self.key = key
        self.first = first.withoutValues
    }

    mutating func add(_ write: Write, _ change: KeyChange) {
        switch write {
        case .creation(let manager):
            creation = (change.withoutValues, manager ?? Self.unknownManager)
            let replaced = deletedValue
            let value = change.after?.value ?? []
            deletion = nil
            deletedValue = nil
            // Deleting an object and creating it again is a common way to overwrite it.
            guard let replaced, replaced != value else { return }
            guard let old = ObjectSettings(replaced), let new = ObjectSettings(value) else {
                return add(.unreadable, change)
            }
            add(.update(from: old, to: new, fields: new.changes(from: old), manager: manager), change)
        case .update(let old, let new, let fields, let manager):
            firstEdit = firstEdit ?? change.withoutValues
            before = before ?? old
            after = change.after?.value
            if manager == ObjectEdit.fieldManager { repairedFields.formUnion(unedited(fields.map(\.place))) }
            for field in fields { writes[field.place, default: [:]][manager ?? Self.unknownManager] = change.index }
            if fields.count == FieldChange.maxCount { isUnreadable = true }
            let claims = old.managedFields.claims
            for claim in claims.symmetricDifference(new.managedFields.claims) where earlierClaims[claim] == nil {
                earlierClaims[claim] = claims.contains(claim)
            }
        case .deletion:
            deletion = change.withoutValues
            deletedValue = change.before?.value
        case .unreadable:
            firstEdit = firstEdit ?? change.withoutValues
            isUnreadable = true
        }
    }

    /// Notes a write that is not selected. A later edit of its fields goes back to these values, such as a renewed
    /// certificate.
    mutating func addOtherWrite(to places: [FieldPath], by manager: String?, in state: ObjectSettings) {
        guard let earlier = before else { return }
        for edited in writes.keys where places.contains(where: { $0.overlaps(edited) }) {
            let isBack = edited.value(in: state.tree) == edited.value(in: earlier.tree)
            sharedFields[edited] = isBack ? nil : manager ?? Self.unknownManager
        }
        before = earlier.adopting(unedited(places), from: state)
    }

    /// Notes that a write that is not selected has replaced the whole object.
    mutating func shareAllFields(with manager: String?) { sharedFields[FieldPath()] = manager ?? Self.unknownManager }

    private func unedited(_ places: [FieldPath]) -> [FieldPath] {
        places.filter { place in !writes.keys.contains { $0.overlaps(place) } }
    }

    func doubted(_ doubt: Doubt) -> EditedObject {
        var copy = self
        copy.doubt = doubt
        return copy
    }

    /// Separates the edits of one field from all other writes.
    func split(at place: FieldPath) -> (field: EditedObject, rest: EditedObject) {
        var field = EditedObject(key, first: first)
        var rest = self
        guard isEdited, let own = rest.writes.removeValue(forKey: place) else { return (field, rest) }
        field.firstEdit = firstEdit
        field.before = before
        field.after = after
        field.writes = [place: own]
        return (field, rest)
    }

    /// The managers of the edits, sorted. They are not escaped.
    package var managers: [String] { Set(writes.values.flatMap(\.keys)).sorted() }

    /// Whether an object that still exists was edited. `ObjectEdit` has the fields, if they can be compared.
    package var isEdited: Bool { deletion == nil && (isUnreadable || !writes.isEmpty) }
}
