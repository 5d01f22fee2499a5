/* Page checksums in the WAL of a sealed database (see `vfs.h`). Format: sqlite.org/fileformat2.html#the_write_ahead_log.
 *
 * SQLite computes a frame's checksum before the VFS sees the page. Adding the page checksum invalidates it, so it is computed
 * again here, continuing from the previous frame as stored. The result is a valid WAL for any SQLite. The running checksum that
 * SQLite keeps in the WAL index no longer matches the file; only a writer uses it, and the seal excludes other writers. */
#include <string.h>

#include "internal.h"

/* Offsets of the checksum in the WAL header and in a frame header. */
enum { HEADER_CHECKSUM = 24, FRAME_CHECKSUM = 16, WAL_CHECKSUM_BYTES = 8 };

/* The frame checksum covers the page number and the commit size, not the salts. */
enum { SUMMED_HEADER_BYTES = 8 };

/* sqlite.org/fileformat2.html#checksum_algorithm. Inlined for each byte order, so that the loop does not test it. */
static inline __attribute__((always_inline)) void add_words(uint32_t sum[2], const unsigned char *bytes, int count, int swaps) {
    uint32_t first = sum[0], second = sum[1];
    for (int position = 0; position < count; position += 8) {
        uint32_t words[2];
        memcpy(words, bytes + position, sizeof words);
        first += (swaps ? __builtin_bswap32(words[0]) : words[0]) + second;
        second += (swaps ? __builtin_bswap32(words[1]) : words[1]) + first;
    }
    sum[0] = first;
    sum[1] = second;
}

/* The lowest bit of the magic number is set for big-endian words. */
static void add_to_checksum(uint32_t sum[2], const unsigned char *bytes, int count, uint32_t magic) {
    if ((magic & 1) != (__BYTE_ORDER__ == __ORDER_BIG_ENDIAN__)) add_words(sum, bytes, count, 1);
    else add_words(sum, bytes, count, 0);
}

/* The position of `offset` within its frame; -1 within the WAL header. */
static int offset_in_frame(sqlite3_int64 offset, int page_bytes) {
    return offset < WAL_HEADER_BYTES ? -1 : (int)((offset - WAL_HEADER_BYTES) % (FRAME_HEADER_BYTES + page_bytes));
}

/* Replaces the checksum in the header of the frame at offset `frame`, which is about to receive `page`. */
static int update_frame_checksum(vfs_file *file, sqlite3_int64 frame, const unsigned char *header, const unsigned char *page) {
    int page_bytes = file->database->page_bytes;
    unsigned char stored[WAL_CHECKSUM_BYTES];
    if (file->wal.magic == 0) {
        int result = etclite_wal_peek(file, stored, 4, 0);
        if (result != SQLITE_OK) return result;
        file->wal.magic = big_endian_32(stored);
    }
    sqlite3_int64 previous = frame == WAL_HEADER_BYTES ? HEADER_CHECKSUM : frame - page_bytes - WAL_CHECKSUM_BYTES;
    int result = etclite_wal_peek(file, stored, sizeof stored, previous);
    if (result != SQLITE_OK) return result;
    uint32_t sum[2] = {big_endian_32(stored), big_endian_32(stored + 4)};
    add_to_checksum(sum, header, SUMMED_HEADER_BYTES, file->wal.magic);
    add_to_checksum(sum, page, page_bytes, file->wal.magic);
    for (int i = 0; i < WAL_CHECKSUM_BYTES; i++) stored[i] = (unsigned char)(sum[i / 4] >> (24 - i % 4 * 8));
    return etclite_wal_patch(file, stored, sizeof stored, frame + FRAME_CHECKSUM);
}

/* SQLite writes a frame's header before its page. When it overwrites a page of the open transaction, it recomputes the headers
 * from there on at commit, from the frames as stored, so those are correct as they come. */
static int write_page(vfs_file *file, const void *buffer, int amount, sqlite3_int64 offset) {
    unsigned char header[FRAME_HEADER_BYTES], page[PAGE_BYTES_MAX];
    sqlite3_int64 frame = offset - FRAME_HEADER_BYTES;
    int result = etclite_wal_peek(file, header, sizeof header, frame);
    if (result != SQLITE_OK) return result;
    memcpy(page, buffer, (size_t)amount);
    etclite_page_encode(file->database, page, big_endian_32(header));
    result = update_frame_checksum(file, frame, header, page);
    return result != SQLITE_OK ? result : etclite_wal_write(file, page, amount, offset);
}

int etclite_wal_checksum_write(vfs_file *file, const void *buffer, int amount, sqlite3_int64 offset) {
    int is_wal_header = offset == 0 && amount == WAL_HEADER_BYTES;
    if (is_wal_header) file->wal.magic = big_endian_32(buffer);
    if (is_wal_header || !file->database->is_sealed) return etclite_wal_write(file, buffer, amount, offset);
    int page_bytes = file->database->page_bytes, start = offset_in_frame(offset, page_bytes);
    if (start == 0 && amount == FRAME_HEADER_BYTES) return etclite_wal_write(file, buffer, amount, offset);
    if (start == FRAME_HEADER_BYTES && amount == page_bytes) return write_page(file, buffer, amount, offset);
    /* Any other write would leave a page without its checksum. */
    return SQLITE_IOERR_WRITE;
}

/* SQLite verifies frame checksums only when it rebuilds the WAL index, so it would not notice later corruption. */
static int read_page(vfs_file *file, void *buffer, int amount, sqlite3_int64 offset, int start) {
    unsigned char frame[FRAME_HEADER_BYTES + PAGE_BYTES_MAX];
    int frame_bytes = FRAME_HEADER_BYTES + file->database->page_bytes;
    if (amount > frame_bytes - start) return SQLITE_IOERR_READ;
    int result = etclite_wal_peek(file, frame, frame_bytes, offset - start);
    /* The pager takes a short read for a page of zeros. */
    if (result == SQLITE_IOERR_SHORT_READ) return SQLITE_IOERR_READ;
    if (result == SQLITE_OK) result = etclite_page_decode(file->database, frame + FRAME_HEADER_BYTES, big_endian_32(frame));
    if (result == SQLITE_OK) memcpy(buffer, frame + start, (size_t)amount);
    return result;
}

/* Reads that begin in a header are passed through: SQLite needs those bytes as stored, to compute frame checksums. */
int etclite_wal_checksum_read(vfs_file *file, void *buffer, int amount, sqlite3_int64 offset) {
    vfs_file *database = file->database;
    if (database->is_sealed) {
        int start = offset_in_frame(offset, database->page_bytes);
        if (start >= FRAME_HEADER_BYTES) return read_page(file, buffer, amount, offset, start);
        return etclite_wal_read(file, buffer, amount, offset);
    }
    int result = etclite_wal_read(file, buffer, amount, offset);
    int is_page = amount >= 512 && offset_in_frame(offset, amount) == FRAME_HEADER_BYTES && (amount & (amount - 1)) == 0;
    return result == SQLITE_OK && is_page ? etclite_page_inspect(database, buffer, amount) : result;
}

static void put_words(unsigned char *bytes, uint32_t first, uint32_t second) {
    for (int i = 0; i < 8; i++) bytes[i] = (unsigned char)((i < 4 ? first : second) >> (24 - i % 4 * 8));
}

/* Makes the same calls as SQLite does for the first transaction of a WAL. `write_page` supplies the frames' checksums. */
int etclite_wal_commit_pages(sqlite3 *db, const uint32_t *numbers, const unsigned char *pages, int count, uint32_t page_count) {
    enum { MAGIC = 0x377f0682, VERSION = 3007000, HEADER_SALTS = 16, FRAME_SALTS = 8, INDEX_BYTES = 32768, INDEX_IS_INIT = 12 };
    vfs_file *database = etclite_vfs_file(db, SQLITE_FCNTL_FILE_POINTER);
    sqlite3_file *wal = (sqlite3_file *)etclite_vfs_file(db, SQLITE_FCNTL_JOURNAL_POINTER);
    struct etclite_wal_index index;
    if (!etclite_wal_read_index(db, &index) || index.frames != 0 || !database->is_sealed || !(database->kept_locks & 1)) return SQLITE_MISUSE;

    unsigned char header[WAL_HEADER_BYTES], frame[FRAME_HEADER_BYTES] = {0};
    uint32_t magic = MAGIC | (__BYTE_ORDER__ == __ORDER_BIG_ENDIAN__), sum[2] = {0, 0};
    int page_bytes = database->page_bytes;
    put_words(header, magic, VERSION);
    put_words(header + 8, (uint32_t)page_bytes, 0);
    sqlite3_randomness(8, header + HEADER_SALTS);
    add_to_checksum(sum, header, HEADER_CHECKSUM, magic);
    put_words(header + HEADER_CHECKSUM, sum[0], sum[1]);
    memcpy(frame + FRAME_SALTS, header + HEADER_SALTS, 8);
    int result = wal->pMethods->xWrite(wal, header, sizeof header, 0);
    /* Otherwise a power loss could leave the previous header, with only some of its frames. */
    if (result == SQLITE_OK) result = wal->pMethods->xSync(wal, SQLITE_SYNC_NORMAL);
    for (sqlite3_int64 i = 0; i < count && result == SQLITE_OK; i++) {
        sqlite3_int64 offset = WAL_HEADER_BYTES + i * (FRAME_HEADER_BYTES + page_bytes);
        put_words(frame, numbers[i], i == count - 1 ? page_count : 0);
        result = wal->pMethods->xWrite(wal, frame, sizeof frame, offset);
        if (result == SQLITE_OK) result = wal->pMethods->xWrite(wal, pages + i * page_bytes, page_bytes, offset + FRAME_HEADER_BYTES);
    }
    void volatile *region = NULL;
    if (result == SQLITE_OK) result = database->real->pMethods->xShmMap(database->real, 0, INDEX_BYTES, 0, &region);
    if (result == SQLITE_OK) ((volatile unsigned char *)region)[INDEX_IS_INIT] = 0;
    return result;
}
