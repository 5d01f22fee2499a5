import FoundationEssentials
import SwiftProtobuf

/// Rejects a message that has an enum number beyond 32 bits.
///
/// SwiftProtobuf 1.39 accepts such a number in JSON. Its binary encoder then sizes the buffer for the lower 32 bits but
/// writes all 64, which overflows the buffer.
package enum EnumRangeCheck {
    /// - Throws: `JSONDecodingError.numberRange`.
    package static func run(on message: some SwiftProtobuf.Message) throws {
        var visitor = EnumRangeVisitor()
        try message.traverse(visitor: &visitor)
    }
}

private struct EnumRangeVisitor: SwiftProtobuf.Visitor {
    // The visitor's default methods forward repeated and packed fields to these two.
    func visitSingularEnumField<E: SwiftProtobuf.Enum>(value: E, fieldNumber: Int) throws {
        guard Int32(exactly: value.rawValue) != nil else { throw JSONDecodingError.numberRange }
    }

    mutating func visitSingularMessageField<M: SwiftProtobuf.Message>(value: M, fieldNumber: Int) throws {
        try value.traverse(visitor: &self)
    }

    func visitSingularDoubleField(value: Double, fieldNumber: Int) {}
    func visitSingularInt64Field(value: Int64, fieldNumber: Int) {}
    func visitSingularUInt64Field(value: UInt64, fieldNumber: Int) {}
    func visitSingularBoolField(value: Bool, fieldNumber: Int) {}
    func visitSingularStringField(value: String, fieldNumber: Int) {}
    func visitSingularBytesField(value: Data, fieldNumber: Int) {}
    func visitUnknown(bytes: Data) {}

    func visitMapField<Key, Value: MapValueType>(
        fieldType: _ProtobufMap<Key, Value>.Type, value: _ProtobufMap<Key, Value>.BaseType, fieldNumber: Int
    ) {}

    func visitMapField<Key, Value>(
        fieldType: _ProtobufEnumMap<Key, Value>.Type, value: _ProtobufEnumMap<Key, Value>.BaseType, fieldNumber: Int
    ) throws where Value.RawValue == Int {
        for element in value.values { try visitSingularEnumField(value: element, fieldNumber: fieldNumber) }
    }

    mutating func visitMapField<Key, Value>(
        fieldType: _ProtobufMessageMap<Key, Value>.Type, value: _ProtobufMessageMap<Key, Value>.BaseType,
        fieldNumber: Int
    ) throws {
        for element in value.values { try element.traverse(visitor: &self) }
    }
}
