// Package traps provides database objects that record when their owner's functions run with superuser rights.
package traps

import _ "embed"

// Objects creates the schema traps and its owner. A superuser runs it.
//
//go:embed traps.sql
var Objects string

// Sprung returns the kinds of traps that have recorded a call, separated by commas.
const Sprung = `SELECT string_agg(substr(relname, 8), ', ' ORDER BY relname) FROM pg_catalog.pg_class
	WHERE relnamespace = 'traps'::regnamespace AND CASE relkind WHEN 'S' THEN pg_sequence_last_value(oid) IS NOT NULL END`
