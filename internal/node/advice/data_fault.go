package advice

import (
	"regexp"
	"slices"

	"pgha/api"
)

// A copy or a restore cures a failed start only if the data is at fault. These patterns match PostgreSQL's messages.
var (
	dataFault = regexp.MustCompile(`PANIC|\bWAL\b|(?i:checkpoint|timeline|control file|checksum|corrupt|redo|recovery|replication slot)|` +
		`\b(?:base|global|pg_(?:wal|xact|multixact|tblspc|twophase|logical|replslot|commit_ts))[/"]|PG_VERSION|backup_label|` +
		`\b(?:block|page|catalog|magic number|status of transaction|cache lookup|system index|database files|startup process)\b|` +
		`not a valid data directory|database "[^"]+" does not exist|could not open directory "pg_`)
	hostFault = regexp.MustCompile(`Permission denied|Operation not permitted|Read-only file system|No space left|quota exceeded|` +
		`File too large|Too many open files|Cannot allocate memory|out of memory|signal 9\b`)
)

// isDataAtFault reports whether the files of the database are known to keep PostgreSQL from starting.
func isDataAtFault(m api.MemberStatus) bool {
	return m.Recovery.Unusable != "" || dataFault.MatchString(m.StartFailure) && !hostFault.MatchString(m.StartFailure)
}

// needsOnlyRepair reports whether a known command lets PostgreSQL start with the data that the node has.
func needsOnlyRepair(f Facts, m api.MemberStatus) bool {
	causes := Causes(f).On(m.Name).
		With(api.CodeProcessStart, api.CodeStartBlocked, api.CodePortTaken, api.CodePatroniUnfit, api.CodePostgresStopped)
	return failsToStart(m) && !isDataAtFault(m) && slices.ContainsFunc(causes, hasCommand)
}
