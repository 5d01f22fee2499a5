/* The system's SQLite, plus wrappers for what Swift cannot import: casts and variadic functions. */
#include <sqlite3.h>

/* Binds a static empty string, which SQLite need not copy. */
static inline int etclite_sqlite_bind_empty_text(sqlite3_stmt *statement, int position) { return sqlite3_bind_text(statement, position, "", 0, SQLITE_STATIC); }

/* Disables triggers, so that one in a malicious file cannot run during a migration, before the schema is compared
   (sqlite.org/security.html). */
static inline int etclite_sqlite_distrust_schema(sqlite3 *db) {
    sqlite3_db_config(db, SQLITE_DBCONFIG_ENABLE_TRIGGER, 0, (int *)0);
    sqlite3_db_config(db, SQLITE_DBCONFIG_ENABLE_FKEY, 0, (int *)0);
    return sqlite3_db_config(db, SQLITE_DBCONFIG_TRUSTED_SCHEMA, 0, (int *)0);
}

/* Forbids statements that could corrupt the file, such as writes to the schema table or shadow tables. `PRAGMA journal_mode=OFF` is
   then ignored without an error. */
static inline int etclite_sqlite_defensive(sqlite3 *db, int on) {
    return sqlite3_db_config(db, SQLITE_DBCONFIG_DEFENSIVE, on, (int *)0);
}

/* Keeps the WAL file and its size when the last connection closes, and disables the checkpoint on close, which could use up the
   remaining disk space. Callers checkpoint explicitly. */
static inline int etclite_sqlite_persist_wal(sqlite3 *db) {
    int on = 1;
    sqlite3_db_config(db, SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE, 1, (int *)0);
    return sqlite3_file_control(db, "main", SQLITE_FCNTL_PERSIST_WAL, &on);
}

/* Reserves space for a checksum at the end of each page. Has an effect only on an empty file. */
static inline int etclite_sqlite_reserve_page_checksum(sqlite3 *db) {
    int bytes = 8;
    return sqlite3_file_control(db, "main", SQLITE_FCNTL_RESERVE_BYTES, &bytes);
}

/* The errno of the last failed write, which SQLite keeps per file; 0 if there is none. A checkpoint writes the database file,
   and everything else writes the WAL. */
static inline int etclite_sqlite_write_errno(sqlite3 *db, int is_checkpoint) {
    int code = 0;
    sqlite3_file *wal = 0;
    if (!is_checkpoint && sqlite3_file_control(db, "main", SQLITE_FCNTL_JOURNAL_POINTER, &wal) == SQLITE_OK && wal && wal->pMethods)
        wal->pMethods->xFileControl(wal, SQLITE_FCNTL_LAST_ERRNO, &code);
    if (!code) sqlite3_file_control(db, "main", SQLITE_FCNTL_LAST_ERRNO, &code);
    return code;
}
