import CZlib
import Codec

/// The frame in which kube-apiserver stores an object with `--storage-compression-config`: a prefix, the algorithm, a
/// CRC-32C of all other bytes, and then the object, or its length as a varint and raw DEFLATE.
enum CompressedValue {
    private static let headerBytes: Int = 9

    static func isOne(_ bytes: [UInt8]) -> Bool { bytes.starts(with: "\0k8s".utf8) }

    static func isIntact(_ frame: [UInt8]) -> Bool {
        guard isOne(frame), frame.count >= headerBytes else { return false }
        var checksum: CRC32C = CRC32C()
        for part in [frame[..<5], frame[headerBytes...]] { part.withUnsafeBytes { checksum.update($0) } }
        return withUnsafeBytes(of: checksum.value.littleEndian) { $0.elementsEqual(frame[5..<headerBytes]) }
    }

    /// Any other value is returned as it is. Nil if the frame is corrupt, of an unknown algorithm, or too large.
    static func unwrap(_ bytes: [UInt8]) -> [UInt8]? {
        guard isOne(bytes) else { return bytes }
        guard isIntact(bytes) else { return nil }
        var body: ArraySlice<UInt8> = bytes[headerBytes...]
        if bytes[4] == 0 { return Array(body) }
        guard bytes[4] == 1, let size = ProtobufMessage.readVarint(&body), size <= ObjectDecoder.maxBytes else {
            return nil
        }
        var plain: [UInt8] = [UInt8](repeating: 0, count: Int(size))
        let isWhole: Bool = body.withUnsafeMutableBufferPointer { input in
            plain.withUnsafeMutableBufferPointer { output in
                var state: z_stream = z_stream()
                state.next_in = input.baseAddress
                state.avail_in = UInt32(clamping: input.count)
                state.next_out = output.baseAddress
                state.avail_out = UInt32(output.count)
                // zlib's state points back to the stream.
                return withUnsafeMutablePointer(to: &state) { stream in
                    inflateInit2_(stream, -MAX_WBITS, zlibVersion(), Int32(MemoryLayout<z_stream>.size))
                    defer { inflateEnd(stream) }
                    return inflate(stream, Z_FINISH) == Z_STREAM_END && stream.pointee.avail_out == 0
                }
            }
        }
        return isWhole ? plain : nil
    }
}
