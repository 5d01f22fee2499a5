"""The past of a cluster whose log entries changed no key, as the files of a remote archive under rclone's crypt.

Each file is valid, down to its page checksums. It is made from a real one when it is read, so only the names take space.
"""

import contextlib
import ctypes
import functools
import hashlib
import itertools
import sqlite3
import struct

FILES_PER_DAY, BASES_PER_DAY = 1700, 2
# With three entries in a segment, each of three members can close its segments at other indexes, as real ones do.
SEGMENT_ENTRIES = 3
ENTRIES_PER_DAY = (FILES_PER_DAY - BASES_PER_DAY) * SEGMENT_ENTRIES
ENTRY_NANOSECONDS = 86400 * 10**9 // ENTRIES_PER_DAY
# The place of the write and read versions in SQLite's header. The first has the seal, which makes a file read-only.
VERSIONS = slice(18, 20)


def fold(a, b):
    product = a * b
    return (product ^ product >> 64) % 2**64


@functools.lru_cache(maxsize=1024)
def with_checksum(contents, number):
    """See Sources/Storage/CVFS/page_checksum.c."""
    first, second = 0x9e3779b97f4a7c15 ^ number, 0xd6e8feb86659fd93
    for one, two in struct.iter_unpack("<QQ", contents[:-8]):
        first = (fold(first ^ one, 0xa0761d6478bd642f) + second) % 2**64
        second = fold(second ^ two, 0xe7037ed1a0b428db) ^ first
    first = (fold(first ^ int.from_bytes(contents[-8:], "little"), 0xa0761d6478bd642f) + second) % 2**64
    return contents + struct.pack("<Q", fold(first, second ^ 0x8ebc6af09c88c6e3) ^ first)


@contextlib.contextmanager
def opened(image):
    """A private copy of a sealed database."""
    unsealed = bytearray(image)
    unsealed[VERSIONS] = b"\1\1"
    with contextlib.closing(sqlite3.connect(":memory:", isolation_level=None)) as database:
        database.deserialize(unsealed)
        database.row_factory = sqlite3.Row
        yield database


def edited(image, script):
    with opened(image) as database:
        database.executescript(script)
        result = bytearray(database.serialize())
    result[VERSIONS] = image[VERSIONS]
    size = int.from_bytes(image[16:18], "big")
    return b"".join(with_checksum(bytes(result[start:start + size - 8]), start // size + 1) for start in range(0, len(result), size))


def moved(backup, index):
    """The backup, as if its last entry had that index."""
    return edited(backup, f"UPDATE state SET applied_index = {index}, checksum = NULL; UPDATE backup SET applied_index = {index}")


def zstd_frame(data):
    """A frame of raw blocks (RFC 8878), whose size does not depend on the contents, and so is known for a listing."""
    blocks = [data[start:start + 2**17] for start in range(0, len(data), 2**17)]
    headers = [(len(block) << 3 | (number == len(blocks))).to_bytes(3, "little") for number, block in enumerate(blocks, 1)]
    return struct.pack("<IBI", 0xFD2FB528, 0xA0, len(data)) + b"".join(itertools.chain(*zip(headers, blocks)))


class Cipher:
    """The encryption of a file's contents: https://rclone.org/crypt/#file-formats. The nonces repeat, so it keeps no secret."""

    def __init__(self, password, salt):
        self.key = hashlib.scrypt(password.encode(), salt=salt.encode(), n=16384, r=8, p=1, dklen=32)
        self.sodium = ctypes.CDLL("libsodium.so.23")
        assert self.sodium.sodium_init() >= 0

    def encrypt(self, data):
        parts = [b"RCLONE\0\0", bytes(24)]
        for number, start in enumerate(range(0, len(data), 2**16)):
            block = data[start:start + 2**16]
            box = ctypes.create_string_buffer(len(block) + 16)
            self.sodium.crypto_secretbox_easy(box, block, ctypes.c_ulonglong(len(block)), number.to_bytes(24, "little"), self.key)
            parts.append(box.raw)
        return b"".join(parts)


class Past:
    """The time before a state."""

    def __init__(self, backup, segment, idle_index, cipher):
        """`backup` has the state. `segment` is any of that cluster, and its entry at `idle_index` changes nothing."""
        self.backup, self.cipher = backup, cipher
        with opened(backup) as database:
            self.state = dict(database.execute("SELECT * FROM state").fetchone())
        self.segment = edited(segment, f'DELETE FROM changes; DELETE FROM states; DELETE FROM log WHERE "index" <> {idle_index}; VACUUM')
        self.idle_index = idle_index

    def time(self, index):
        return self.state["applied_time"] - (self.state["applied_index"] - index) * ENTRY_NANOSECONDS

    def base_image(self, timeline, member, index):
        return edited(self.backup, f"""
            UPDATE state SET applied_index = {index}, applied_time = {self.time(index)}, timeline = {timeline}, checksum = NULL;
            UPDATE backup SET applied_index = {index}, time = {self.time(index)}, member_id = '{member}'""")

    def segment_image(self, timeline, member, start, end):
        term, revision, keys_index, state_hash = (self.state[name] for name in ("applied_term", "revision", "keys_index", "state_hash"))
        marks = ", ".join(f"({index}, {term}, {self.time(index)}, {revision}, {keys_index}, '{state_hash}')" for index in (start, end))
        entries = ", ".join(f"({index}, {self.time(index)})" for index in range(start + 1, end + 1))
        return edited(self.segment, f"""
            UPDATE segment SET member_id = '{member}', timeline = {timeline}, min_time = {self.time(start + 1)},
                max_time = {self.time(end)}, clock_steps = 0, total_clock_steps = {self.state["clock_steps"]};
            INSERT INTO states VALUES {marks};
            INSERT INTO log SELECT column1, {term}, column2, outcome, {revision}, {keys_index}, 0, kind, version, operation, column1,
                proposer, run, client, path, options, value FROM log, (VALUES {entries});
            DELETE FROM log WHERE "index" = {self.idle_index}""")

    def files(self, timeline, members, start, end):
        """Yields what the members have uploaded of the entries after `start` and up to `end`. `timeline` is spelled as in a name."""
        sizes = {}
        for offset, member in enumerate(members):
            bases = [(index, index) for index in range(start + offset, end, ENTRIES_PER_DAY // BASES_PER_DAY)]
            segments = itertools.pairwise(sorted({start, *range(start + offset, end, SEGMENT_ENTRIES), end}))
            for indexes in itertools.chain(bases, segments):
                file = File(self, timeline, member, *indexes)
                if file.is_base not in sizes:
                    sizes[file.is_base] = len(file.read())
                file.size = sizes[file.is_base]
                yield file


class File:
    """A segment or a base snapshot, as an object of `MemoryBucket`."""

    __slots__ = "past", "timeline", "member", "start", "end", "size"
    # Under crypt, rclone does not compare it with a download.
    tag = "0" * 32

    def __init__(self, past, timeline, member, start, end):
        self.past, self.timeline, self.member, self.start, self.end, self.size = past, timeline, member, start, end, None

    @property
    def is_base(self):
        return self.start == self.end

    @property
    def name(self):
        indexes = f"base-{self.end:016}" if self.is_base else f"log-{self.start + 1:016}-{self.end:016}"
        return f"{self.timeline}.{indexes}-{self.member}.db.zst"

    def read(self):
        number = int(self.timeline.split("-")[1], 16)
        if self.is_base:
            image = self.past.base_image(number, self.member, self.end)
        else:
            image = self.past.segment_image(number, self.member, self.start, self.end)
        data = self.past.cipher.encrypt(zstd_frame(image))
        assert self.size in (None, len(data)), f"{self.name} has another size than was listed"
        return data
