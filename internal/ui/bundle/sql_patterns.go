package bundle

import (
	"regexp"
	"strings"
)

// This file lists the texts in PostgreSQL's log that a report may contain. A missing entry costs only detail.

func beginsWith(alternatives ...string) *regexp.Regexp {
	return regexp.MustCompile(`^(?:` + strings.Join(alternatives, "|") + `)`)
}

const (
	namedObject = `(?:relation|table|column|constraint|index|view|sequence|schema|database|role|user|host|function|trigger|` +
		`extension|tablespace|slot|publication|subscription|parameter|file|directory) "[^"\n]*"`
	plainWord    = `(?:` + namedObject + `|[A-Za-z][A-Za-z_-]*)`
	plainWords   = `(?:` + plainWord + `[,;]? )*`
	functionLine = `PL/pgSQL function [^\n]* line \d+ at `
)

var (
	knownSeverity = regexp.MustCompile(`^(?:DEBUG\d?|INFO|NOTICE|WARNING|ERROR|LOG|FATAL|PANIC)$`)
	knownSession  = regexp.MustCompile(`^\S*@\S*[ -~]*$`)

	// serverContext matches the innermost contexts in which PostgreSQL words the message. In others, a function may have, as with RAISE.
	serverContext = beginsWith(
		`parallel worker`, `SQL (?:statement|function|expression)`, `COPY `, `JSON data`, `(?:unnamed )?portal`, `processing remote data`,
		`WAL redo at \S+ for [\w/+]+`, `writing block \d+ of relation \S+`, `automatic \w+ of `+namedObject, `slot "\w+", output plugin`,
		`while [\w (),]+ `+namedObject, functionLine+`(?:SQL statement|assignment|PERFORM|EXECUTE|RETURN|IF)`,
	)
	knownContext = beginsWith(serverContext.String(), functionLine+`\w+`)

	// leadingWords stops at a number, a quoted text that is no name, or a colon: PostgreSQL sets a value off in one of these ways.
	leadingWords = beginsWith(plainWords+plainWord+`(?:: |$)`, plainWords)

	statementPrefix = beginsWith(
		`(?:duration: [\d.]+ ms  )?(?:statement|(?:parse|bind|execute) [\w <>/.-]*): `,
		`Failed process was running: `, `cron job \d+ starting: `,
	)
	malformedSQL = regexp.MustCompile(` at or near "| at end of input`)

	// serverMessage matches messages and details whose first line has only names, positions, measurements and errors of the system.
	serverMessage = beginsWith(
		// processes and settings
		`starting PostgreSQL `, `listening on `, `(?:the )?database system `, `parameter "\w+" changed to `,
		`[\w "]+ \(PID \d+\) (?:was terminated by signal|exited with exit code) `, `Failed on request of size `,
		// WAL and recovery
		`(?:checkpoint|restartpoint)s? (?:starting|complete|are occurring)`, `redo (?:starts|done|in progress)`,
		`recovery (?:restart point|stopping|still waiting|finished waiting) `, `consistent recovery state `, `[Ll]ast completed transaction `,
		`(?:starting|completed) (?:backup|point-in-time) recovery `, `restored log file `, `(?:selected new|new target|new|requested) timeline `,
		`invalid (?:record length|magic number|resource manager ID|contrecord length) `, `unexpected (?:pageaddr|timeline ID) `,
		`record with incorrect prev-link `, `incorrect resource manager data checksum `, `waiting for WAL to become available `,
		`archive command (?:failed|was terminated) `, `archiving write-ahead log file `, `Latest checkpoint `, `End of WAL reached `,
		// replication
		`(?:re)?started (?:streaming WAL|WAL streaming) `, `fetching timeline history file `, `requested (?:WAL segment|starting point) `,
		`This server's history forked `, `highest timeline `, `standby "[^"]*" is now `, `replication slot "\w+" is active for `,
		`(?:streaming replication receiver "[^"]*" )?could not connect to the primary server: `, `The slot's restart_lsn `,
		`could not (?:start WAL streaming|(?:receive data from|send data to) (?:WAL stream|client)): `, `User (?:query might|was holding) `,
		// storage
		`could not [a-z ]+ (?:file|directory|library|shared memory segment) "`, `could not (?:read|write) blocks? \d`,
		`could not (?:fork|bind|map anonymous|access status of transaction) `, `invalid page in block `, `page verification failed`,
		`(?:missing|unexpected) chunk number `, `found (?:xmin|xmax|multixact) \d`, `temporary file: `,
		`database "[^"]*" must be vacuumed within `,
		// sessions
		`(?:replication )?connection (?:received|authenticated|authorized): `, `disconnection: `, `could not accept SSL connection: `,
		`(?:no pg_hba.conf entry|pg_hba.conf rejects) `, `[Pp]rocess \d+ (?:still waiting for|waits for|acquired|detected deadlock) `,
		`Process(?:es)? holding the lock: `, `duration: [\d.]+ ms(?:  plan:)?$`,
	)
	// advisoryKey is the one value of a statement that a message about a lock has.
	advisoryKey = regexp.MustCompile(`advisory lock \[[\d,]*\]`)
	// archiveError is an error of pgBackRest. It has no prefix, so that it seems to continue the preceding record.
	archiveError = regexp.MustCompile(`(?m)\bERROR: \[\d{3}\]: .*$`)
)
