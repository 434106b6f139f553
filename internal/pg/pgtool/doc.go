// Package pgtool has the tools that restores and major upgrades use on a PostgreSQL that Patroni does not run: it runs
// PostgreSQL's programs, measures directories and kills leftover processes.
package pgtool
