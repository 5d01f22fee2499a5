/* Reads and writes the pages of a database file, with a checksum at the end of each. */
#include <string.h>

#include "internal.h"

/* The size of the checksum at the end of a page. */
enum { CHECKSUM_BYTES = 8 };

/* The database header (sqlite.org/fileformat2.html#the_database_header): its size and its write version. */
enum { HEADER_BYTES = 100, WRITE_VERSION = 18, VERSION_WAL = 2, VERSION_SEALED = 3 };

static _Thread_local unsigned int corrupt_page;

unsigned int etclite_page_checksum_corrupt_page(void) { return corrupt_page; }

void etclite_page_checksum_forget_corrupt_page(void) { corrupt_page = 0; }

static int corrupt(uint32_t number) {
    corrupt_page = number;
    return SQLITE_IOERR_DATA;
}

static inline uint64_t fold(uint64_t a, uint64_t b) {
    unsigned __int128 product = (unsigned __int128)a * b;
    return (uint64_t)product ^ (uint64_t)(product >> 64);
}

/* Covers all but the last 8 bytes. Seeded with the page number, so that a misplaced page is detected too. */
static uint64_t checksum(const unsigned char *page, int bytes, uint64_t number) {
    uint64_t first = 0x9e3779b97f4a7c15ull ^ number, second = 0xd6e8feb86659fd93ull;
    int position = 0, end = bytes - CHECKSUM_BYTES;
    for (; position + 16 <= end; position += 16) {
        uint64_t one, two;
        memcpy(&one, page + position, 8);
        memcpy(&two, page + position + 8, 8);
        /* The odd constants keep a zero word from erasing the earlier state. */
        first = fold(first ^ one, 0xa0761d6478bd642full) + second;
        second = fold(second ^ two, 0xe7037ed1a0b428dbull) ^ first;
    }
    if (position < end) {
        uint64_t one;
        memcpy(&one, page + position, 8);
        first = fold(first ^ one, 0xa0761d6478bd642full) + second;
    }
    return fold(first, second ^ 0x8ebc6af09c88c6e3ull) ^ first;
}

int etclite_page_checksum_is_valid(const unsigned char *page, int bytes, unsigned int number) {
    if (bytes < 512 || bytes % 8 != 0) return 0;
    uint64_t stored;
    memcpy(&stored, page + bytes - CHECKSUM_BYTES, CHECKSUM_BYTES);
    return stored == checksum(page, bytes, number);
}

void etclite_page_checksum_set(unsigned char *page, int bytes, unsigned int number) {
    uint64_t sum = checksum(page, bytes, number);
    memcpy(page + bytes - CHECKSUM_BYTES, &sum, CHECKSUM_BYTES);
}

/* Reads from the database header whether pages have checksums (sqlite.org/fileformat2.html#the_database_header). */
static void learn(vfs_file *file, const unsigned char *header) {
    if (memcmp(header, "SQLite format 3", 16) != 0) return;
    int bytes = header[16] << 8 | header[17];
    if (bytes == 1) bytes = PAGE_BYTES_MAX;
    file->page_bytes = header[20] == CHECKSUM_BYTES && bytes >= 512 && (bytes & (bytes - 1)) == 0 ? bytes : 0;
}

/* Detects corruption of the header byte that enables checksums: the page's checksum is valid once that byte is restored. */
static int has_lost_mark(const vfs_file *file, const unsigned char *page, int amount) {
    if (file->page_bytes != 0 || amount < 512 || memcmp(page, "SQLite format 3", 16) != 0) return 0;
    unsigned char copy[PAGE_BYTES_MAX];
    if (amount > PAGE_BYTES_MAX || (page[16] << 8 | page[17]) != (amount == PAGE_BYTES_MAX ? 1 : amount)) return 0;
    memcpy(copy, page, (size_t)amount);
    copy[20] = CHECKSUM_BYTES;
    return etclite_page_checksum_is_valid(copy, amount, 1);
}

static int is_page(const vfs_file *file, int amount, sqlite3_int64 offset) {
    return file->page_bytes != 0 && amount == file->page_bytes && offset % amount == 0;
}

void etclite_page_encode(const vfs_file *database, unsigned char *page, uint32_t number) {
    if (number == 1 && database->is_sealed) page[WRITE_VERSION] = VERSION_SEALED;
    etclite_page_checksum_set(page, database->page_bytes, number);
}

int etclite_page_decode(vfs_file *database, unsigned char *page, uint32_t number) {
    uint64_t stored;
    memcpy(&stored, page + database->page_bytes - CHECKSUM_BYTES, CHECKSUM_BYTES);
    if (stored != checksum(page, database->page_bytes, number)) return corrupt(number);
    if (number == 1 && page[WRITE_VERSION] == VERSION_SEALED) {
        page[WRITE_VERSION] = VERSION_WAL;
        database->is_sealed = 1;
        /* SQLite copies this page into a rollback journal, which another program may write back as it is. */
        etclite_page_checksum_set(page, database->page_bytes, number);
    }
    return SQLITE_OK;
}

/* Only page 1 can begin with the header string: all others begin with a page type or a page number. While it is in the WAL,
 * the header in the main file is never verified, so it must not decide whether pages have checksums. */
int etclite_page_inspect(vfs_file *database, unsigned char *page, int bytes) {
    if (memcmp(page, "SQLite format 3", 16) != 0) return SQLITE_OK;
    learn(database, page);
    if (has_lost_mark(database, page, bytes)) return corrupt(1);
    if (database->page_bytes == 0 || page[WRITE_VERSION] != VERSION_SEALED) return SQLITE_OK;
    return database->page_bytes == bytes ? etclite_page_decode(database, page, 1) : corrupt(1);
}

/* A short read means that the file was truncated, with one exception: a writer may read a page that its open transaction has
 * appended, which lies wholly beyond the end of the file. */
static int read_page(vfs_file *file, unsigned char *page, uint32_t number) {
    const sqlite3_io_methods *real = file->real->pMethods;
    sqlite3_int64 offset = (sqlite3_int64)(number - 1) * file->page_bytes, size = 0;
    if (file->read_observer != NULL) file->read_observer(file->read_observer_context, number);
    int result = real->xRead(file->real, page, file->page_bytes, offset);
    if (result != SQLITE_IOERR_SHORT_READ) return result != SQLITE_OK ? result : etclite_page_decode(file, page, number);
    result = real->xFileSize(file->real, &size);
    if (result != SQLITE_OK) return result;
    return file->is_read_only || size > offset ? corrupt(number) : SQLITE_IOERR_SHORT_READ;
}

/* Since 3.45, SQLite reads the payload of overflow pages directly, without the bytes at their ends. */
static int read_parts_of_pages(vfs_file *file, unsigned char *buffer, int amount, sqlite3_int64 offset) {
    unsigned char page[PAGE_BYTES_MAX];
    while (amount > 0) {
        int start = (int)(offset % file->page_bytes);
        int bytes = amount < file->page_bytes - start ? amount : file->page_bytes - start;
        uint32_t number = (uint32_t)(offset / file->page_bytes) + 1;
        int result = read_page(file, page, number);
        if (result != SQLITE_OK) return result == SQLITE_IOERR_SHORT_READ ? corrupt(number) : result;
        memcpy(buffer, page + start, (size_t)bytes);
        buffer += bytes;
        offset += bytes;
        amount -= bytes;
    }
    return SQLITE_OK;
}

int etclite_page_read(vfs_file *file, void *buffer, int amount, sqlite3_int64 offset) {
    int result = etclite_wal_flush(file);
    if (result != SQLITE_OK) return result;
    /* SQLite reads the header before it opens the WAL, when a crash may have left page 1 torn. It reads the whole page later. */
    int is_header = offset + amount <= HEADER_BYTES;
    if (is_header || file->page_bytes == 0) {
        result = file->real->pMethods->xRead(file->real, buffer, amount, offset);
        if (result != SQLITE_OK || offset != 0 || amount < HEADER_BYTES) return result;
        learn(file, buffer);
        if (has_lost_mark(file, buffer, amount)) return corrupt(1);
        if (is_header || file->page_bytes == 0) return SQLITE_OK;
    }
    if (is_page(file, amount, offset)) return read_page(file, buffer, (uint32_t)(offset / amount) + 1);
    return read_parts_of_pages(file, buffer, amount, offset);
}

int etclite_page_write(vfs_file *file, const void *buffer, int amount, sqlite3_int64 offset) {
    if (offset == 0 && amount >= HEADER_BYTES) learn(file, buffer);
    if (file->page_bytes == 0) return file->real->pMethods->xWrite(file->real, buffer, amount, offset);
    /* A partial write would leave a wrong checksum. */
    if (!is_page(file, amount, offset)) return SQLITE_IOERR_WRITE;
    /* SQLite's buffer must not be modified. */
    unsigned char copy[PAGE_BYTES_MAX];
    memcpy(copy, buffer, (size_t)amount);
    etclite_page_encode(file, copy, (uint32_t)(offset / amount) + 1);
    return file->real->pMethods->xWrite(file->real, copy, amount, offset);
}

int etclite_page_checksum_is_present(sqlite3 *db) {
    vfs_file *file = etclite_vfs_file(db, SQLITE_FCNTL_FILE_POINTER);
    return file != NULL && file->page_bytes != 0;
}

int etclite_page_checksum_needs_seal(sqlite3 *db) {
    vfs_file *file = etclite_vfs_file(db, SQLITE_FCNTL_FILE_POINTER);
    return file != NULL && file->page_bytes != 0 && !file->is_sealed;
}

void etclite_page_checksum_seal(sqlite3 *db) {
    if (etclite_page_checksum_needs_seal(db)) etclite_vfs_file(db, SQLITE_FCNTL_FILE_POINTER)->is_sealed = 1;
}
