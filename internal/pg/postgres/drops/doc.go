// Package drops finds DROP TABLE, DROP DATABASE and TRUNCATE in WAL files, and the transactions that updated or deleted the most rows.
//
// The WAL has the exact commit time and needs no preparation, whereas log_statement would also log passwords.
// pg_waldump prints no names, so this package follows the rows of pg_class, pg_namespace and pg_database itself.
// The first change to a page after a checkpoint logs the whole page: all names are known from the first checkpoint on.
//
// The formats are those of xlogrecord.h, heapam_xlog.h and xact.h in PostgreSQL 14 to 18, with 8 kB pages.
package drops
