/* Pages of a database file, and the checksums at their ends. */
#include <stdlib.h>
#include <string.h>

#include "internal.h"

/* Bytes at the end of a page. */
enum { CHECKSUM_BYTES = 8 };

static _Thread_local unsigned int damaged_page;
static _Thread_local int is_tolerant;

unsigned int etclite_page_checksum_damaged_page(void) { return damaged_page; }

void etclite_page_checksum_tolerate(int on) { is_tolerant = on; }

static inline uint64_t fold(uint64_t a, uint64_t b) {
    unsigned __int128 product = (unsigned __int128)a * b;
    return (uint64_t)product ^ (uint64_t)(product >> 64);
}

/* Over all but the last 8 bytes, seeded with the page number so that a page in the wrong place is found too. */
static uint64_t checksum(const unsigned char *page, int bytes, uint64_t number) {
    uint64_t first = 0x9e3779b97f4a7c15ull ^ number, second = 0xd6e8feb86659fd93ull;
    int position = 0, end = bytes - CHECKSUM_BYTES;
    for (; position + 16 <= end; position += 16) {
        uint64_t one, two;
        memcpy(&one, page + position, 8);
        memcpy(&two, page + position + 8, 8);
        /* The odd constants keep a zero word from wiping out what came before. */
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

/* Looks at the header of a database (sqlite.org/fileformat2.html#the_database_header). */
static void learn(vfs_file *file, const unsigned char *header) {
    if (memcmp(header, "SQLite format 3", 16) != 0) return;
    int bytes = header[16] << 8 | header[17];
    if (bytes == 1) bytes = PAGE_BYTES_MAX;
    file->page_bytes = header[20] == CHECKSUM_BYTES && bytes >= 512 && (bytes & (bytes - 1)) == 0 ? bytes : 0;
}

/* The mark that pages have checksums is a byte of the header itself: a first page that is right as soon as the mark is back has
 * lost it. */
static int has_lost_mark(const vfs_file *file, const unsigned char *page, int amount) {
    if (file->page_bytes != 0 || amount < 512 || memcmp(page, "SQLite format 3", 16) != 0) return 0;
    unsigned char copy[PAGE_BYTES_MAX];
    if (amount > PAGE_BYTES_MAX || (page[16] << 8 | page[17]) != (amount == PAGE_BYTES_MAX ? 1 : amount)) return 0;
    memcpy(copy, page, (size_t)amount);
    copy[20] = CHECKSUM_BYTES;
    uint64_t stored;
    memcpy(&stored, copy + amount - CHECKSUM_BYTES, CHECKSUM_BYTES);
    return stored == checksum(copy, amount, 1);
}

static int is_page(const vfs_file *file, int amount, sqlite3_int64 offset) {
    return file->page_bytes != 0 && amount == file->page_bytes && offset % amount == 0;
}

int etclite_page_read(vfs_file *file, void *buffer, int amount, sqlite3_int64 offset) {
    int result = etclite_wal_flush(file);
    if (result != SQLITE_OK) return result;
    result = file->real->pMethods->xRead(file->real, buffer, amount, offset);
    if (result == SQLITE_IOERR_SHORT_READ && is_page(file, amount, offset)) {
        /* A page behind the end of the file was never written; one that is cut through was, and the rest of it is lost. */
        sqlite3_int64 size = 0;
        if (!file->is_tolerated && !is_tolerant && file->real->pMethods->xFileSize(file->real, &size) == SQLITE_OK && size > offset) {
            damaged_page = (unsigned int)(offset / amount) + 1;
            return SQLITE_IOERR_DATA;
        }
    }
    if (result != SQLITE_OK) return result;
    if (offset == 0 && amount >= 100) learn(file, buffer);
    if (offset == 0 && has_lost_mark(file, buffer, amount) && !is_tolerant && !file->is_tolerated) {
        damaged_page = 1;
        return SQLITE_IOERR_DATA;
    }
    if (!is_page(file, amount, offset)) return SQLITE_OK;
    uint64_t number = (uint64_t)(offset / amount) + 1, stored;
    memcpy(&stored, (unsigned char *)buffer + amount - CHECKSUM_BYTES, CHECKSUM_BYTES);
    if (is_tolerant || file->is_tolerated || stored == checksum(buffer, amount, number)) return SQLITE_OK;
    damaged_page = (unsigned int)number;
    return SQLITE_IOERR_DATA;
}

enum { GATHERED_PAGES_BYTES = 16 * 1024 };

/* By its first byte (sqlite.org/fileformat2.html#b_tree_pages); tables without rowid are indexes, too. A wrong guess costs a write. */
static int is_index_page(const unsigned char *page) { return page[0] == 0x02 || page[0] == 0x0a; }

/* What is written at once the system keeps as one piece, and writes whole when a page of it changes. Pages of keys change again and again, and the
 * values between them never: they do not go together. */
static int write_page(vfs_file *file, const void *page, int amount, sqlite3_int64 offset) {
    if (!file->gathers_pages) return file->real->pMethods->xWrite(file->real, page, amount, offset);
    int result = is_index_page(page) == file->has_index_pages ? SQLITE_OK : etclite_wal_flush(file);
    file->has_index_pages = is_index_page(page);
    if (result == SQLITE_OK) result = etclite_write_gathered(file, page, amount, offset);
    return result != SQLITE_OK || file->wal.waiting_bytes < GATHERED_PAGES_BYTES ? result : etclite_wal_flush(file);
}

int etclite_page_write(vfs_file *file, const void *buffer, int amount, sqlite3_int64 offset) {
    if (offset == 0 && amount >= 100) learn(file, buffer);
    if (!is_page(file, amount, offset)) {
        if (file->left_out != NULL && offset % amount == 0 && etclite_wal_leaves_out(file, (uint32_t)(offset / amount) + 1)) return SQLITE_OK;
        return write_page(file, buffer, amount, offset);
    }
    /* SQLite's buffer is not ours to change. */
    unsigned char copy[PAGE_BYTES_MAX];
    memcpy(copy, buffer, (size_t)amount);
    uint64_t sum = checksum(copy, amount, (uint64_t)(offset / amount) + 1);
    memcpy(copy + amount - CHECKSUM_BYTES, &sum, CHECKSUM_BYTES);
    return write_page(file, copy, amount, offset);
}

void etclite_page_file_opened(vfs_file *file) { file->is_tolerated = is_tolerant; }

/* Stamps the pages of an open file. Returns a SQLite result code. */
static int stamp(sqlite3_file *real) {
    unsigned char page[PAGE_BYTES_MAX];
    vfs_file file = {.is_main_database = 1};
    sqlite3_int64 size = 0;
    int result = real->pMethods->xFileSize(real, &size);
    if (result == SQLITE_OK) result = real->pMethods->xRead(real, page, 100, 0);
    if (result != SQLITE_OK) return result;
    learn(&file, page);
    if (file.page_bytes == 0) return SQLITE_OK;
    for (sqlite3_int64 offset = 0; offset < size; offset += file.page_bytes) {
        result = real->pMethods->xRead(real, page, file.page_bytes, offset);
        if (result != SQLITE_OK) return result;
        uint64_t sum = checksum(page, file.page_bytes, (uint64_t)(offset / file.page_bytes) + 1), stored;
        memcpy(&stored, page + file.page_bytes - CHECKSUM_BYTES, CHECKSUM_BYTES);
        if (stored == sum) continue;
        result = real->pMethods->xWrite(real, &sum, CHECKSUM_BYTES, offset + file.page_bytes - CHECKSUM_BYTES);
        if (result != SQLITE_OK) return result;
    }
    return SQLITE_OK;
}

int etclite_page_checksum_stamp(const char *path) {
    if (etclite_vfs_register() != SQLITE_OK) return -1;
    /* A name for SQLite ends with two more zero bytes: it has no URI parameters. */
    size_t length = strlen(path);
    char *name = calloc(1, length + 3);
    sqlite3_file *real = calloc(1, (size_t)etclite_system_vfs->szOsFile);
    int result = SQLITE_NOMEM;
    if (name != NULL && real != NULL) {
        memcpy(name, path, length);
        result = etclite_system_vfs->xOpen(etclite_system_vfs, name, real, SQLITE_OPEN_READWRITE | SQLITE_OPEN_MAIN_DB, NULL);
        if (result == SQLITE_OK) result = stamp(real);
        if (real->pMethods != NULL) real->pMethods->xClose(real);
    }
    free(real);
    free(name);
    return result == SQLITE_OK ? 0 : -1;
}
