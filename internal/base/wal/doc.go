// Package wal parses and formats what PostgreSQL uses to address its write-ahead log: positions, the names of segments, and
// timeline history files. It opens no files. Package pgdata reads the WAL of a data directory, and package pgbackrest lists the
// WAL of a repository.
//
// The numbers have PostgreSQL's own types. A position (LSN) is a uint64 that counts the bytes of WAL. A timeline ID is a uint32 that
// begins at 1 and rises with each promotion. Only the released status types, such as gate.Position, and the reports that fill them
// hold a timeline as an int.
//
// The Python module pgha_wal does the same for Patroni's launcher. The table in testdata/names.json tests both.
package wal
