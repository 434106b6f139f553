// Package walparsers compares the parsers of WAL positions, segment names, history files and pg_control before they are merged.
package walparsers
