import CSimulatedDisk
import StorageFiles

/// The disks of all simulated hosts, for the thread that created this object. `simulated_disk.h` describes the failure
/// model.
package final class SimulatedDisk {
    private let disk: OpaquePointer

    /// From now on, this thread's paths under `/sim/` refer to this disk.
    package init(seed: UInt64) {
        // SQLITE_OK is 0. Nothing can work without the VFS.
        precondition(etclite_disk_register() == 0, "simulation: cannot register the SQLite VFS")
        disk = etclite_disk_make(seed)
        etclite_disk_use(disk)
    }

    /// - Precondition: Every connection to the disk is closed.
    deinit { etclite_disk_free(disk) }

    package func setTime(milliseconds: Int64) { etclite_disk_set_time(milliseconds) }

    /// The part of the unsynced data that survives a power loss.
    package enum Keep: Int32, CaseIterable, Sendable {
        case nothing = 0
        case prefix = 1
        case subset = 2
        case everything = 3
        /// Only the process is killed; there is no power loss.
        case unsynced = 4
        /// Chosen at random for each file.
        case any = -1
    }

    package func kill(_ volume: String) { etclite_disk_kill(volume) }
    package func crash(_ volume: String, seed: UInt64, keep: Keep = .any) {
        etclite_disk_crash(volume, seed, keep.rawValue)
    }

    /// Schedules a crash during the `count`-th write, sync or truncation from now; 0 cancels it.
    package func crash(_ volume: String, afterCalls count: UInt64, seed: UInt64, keep: Keep = .any) {
        etclite_disk_crash_after(volume, count, seed, keep.rawValue)
    }

    package func hasCrashed(_ volume: String) -> Bool { etclite_disk_has_crashed(volume) != 0 }

    package enum Call: Int32, Sendable {
        case read = 1
        case write = 2
        case sync = 4
    }

    /// Makes the `count`-th such call from now fail with `SQLITE_IOERR_READ`, `_WRITE` or `_FSYNC`; 0 cancels it.
    package func fail(_ volume: String, _ call: Call, afterCalls count: UInt64) {
        let code: Int32 =
            switch call {
            case .read: 10 | 1 << 8
            case .write: 10 | 3 << 8
            case .sync: 10 | 4 << 8
            }
        etclite_disk_fail_after(volume, call.rawValue, count, code)
    }

    /// Returns whether the scheduled failure has occurred, and resets that flag.
    package func hasFailed(_ volume: String) -> Bool { etclite_disk_has_failed(volume) != 0 }

    /// Whether `hasCrashed` or `hasFailed` would return true.
    func hasUnreportedFault(_ volume: String) -> Bool { etclite_disk_has_fault(volume) != 0 }

    package func setFull(_ volume: String, _ isFull: Bool) { etclite_disk_set_full(volume, isFull ? 1 : 0) }
    package func wipe(_ volume: String) { etclite_disk_wipe(volume) }
    package func calls(_ volume: String) -> UInt64 { etclite_disk_calls(volume) }
    /// Flips one bit. Returns false if `offset` is beyond the end of the file.
    package func flip(_ path: String, at offset: Int, bit: Int) -> Bool {
        etclite_disk_flip(path, Int64(offset), Int32(bit)) == 0
    }

    /// A saved copy of a volume, to be restored later.
    package final class Image {
        fileprivate let image: OpaquePointer

        fileprivate init(_ image: OpaquePointer) { self.image = image }

        deinit { etclite_disk_image_free(image) }
    }

    package func save(_ volume: String) -> Image { Image(etclite_disk_save(volume)) }
    package func restore(_ volume: String, _ image: Image) { etclite_disk_restore(volume, image.image) }

    /// The file operations that the storage layer uses instead of the real ones.
    package static let files = Files()

    package struct Files: SimulatedFileSystem {
        package var logFrames = 2048

        package func stat(_ path: String) -> (kind: FileOperations.Kind, size: Int)? {
            switch etclite_disk_kind(path) {
            case 1: (.file, Int(etclite_disk_size(path)))
            case 2: (.directory, 0)
            default: nil
            }
        }

        package func names(_ directory: String) -> [String] {
            var names: [String] = []
            while let name = etclite_disk_name_in(directory, Int32(names.count)) { names.append(String(cString: name)) }
            return names
        }

        package func read(_ path: String, _ offset: Int, _ count: Int) -> [UInt8]? {
            var read: Int64 = -1
            let bytes = [UInt8](unsafeUninitializedCapacity: max(count, 1)) { buffer, initialised in
                read = etclite_disk_read(path, Int64(offset), buffer.baseAddress, Int64(count))
                initialised = Int(max(read, 0))
            }
            return read < 0 ? nil : bytes
        }

        package func append(_ path: String, _ bytes: [UInt8]) -> Bool {
            bytes.withUnsafeBytes { etclite_disk_append(path, $0.baseAddress, Int64($0.count)) == 0 }
        }

        package func overwrite(_ path: String, _ bytes: [UInt8]) -> Int32 {
            bytes.withUnsafeBytes { etclite_disk_overwrite(path, $0.baseAddress, Int64($0.count)) }
        }

        package func makeDirectory(_ path: String) { etclite_disk_make_directory(path) }
        package func remove(_ path: String) -> Bool { etclite_disk_remove(path) == 0 }
        package func rename(_ old: String, _ new: String) -> Bool { etclite_disk_rename(old, new) == 0 }
        package func synchronize(_ path: String) -> Bool { etclite_disk_sync(path) == 0 }
        package func freeBytes(_ path: String) -> Int? { etclite_disk_is_full(path) != 0 ? 0 : nil }
    }
}
