// Package maintain does the work in PostgreSQL around a change of primary. Before it, it shortens the shutdown. After it, it restores what
// PostgreSQL loses in a recovery: the statistics that start autovacuum, and unlogged sequences.
package maintain
