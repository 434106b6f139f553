// Package maintain restores what PostgreSQL loses in a recovery: the statistics that start autovacuum, and unlogged sequences.
package maintain
