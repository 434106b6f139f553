package databases

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"pgha/internal/base/fsx"
	"pgha/internal/base/remedy"
	"pgha/internal/base/run"
	"pgha/internal/pg/postgres"
)

// A start can fail before PostgreSQL logs anything. The cause is then among the plain lines of Patroni's output.

const (
	// maxOutputLines covers several of Patroni's attempts, each of which prints the control file.
	maxOutputLines = 400
	// maxLinesPerAttempt is how far back an error counts as that of the last attempt.
	maxLinesPerAttempt = 100
	minRepeats         = 3
)

var (
	// programError matches what PostgreSQL's programs and the dynamic linker print on stderr.
	programError = regexp.MustCompile(`^(?:/\S+/)?(?:postgres|pg_controldata): |^(?:FATAL|PANIC):  |^Inconsistency detected by ld\.so`)
	// hostException matches the exceptions with which Patroni meets a closed file or a limit. Those of the network are normal during a
	// failover, and failed disks and lost data have their own conditions.
	hostException = regexp.MustCompile(`^\w+Error: \[Errno (?:(?:1|13|20|21)\] [^:]+: '/|(?:12|24|27)\])|^UnicodeDecodeError: |` +
		`^RuntimeError: can't start new thread`)
)

// outputSinceServer returns the lines of Patroni's log that follow PostgreSQL's last log line, the newest first.
func outputSinceServer(patroniLog string) (lines []string) {
	for _, line := range slices.Backward(strings.Split(patroniLog, "\n")) {
		if len(lines) == maxOutputLines || len(postgres.ParseLogLines(line)) > 0 {
			break
		}
		lines = append(lines, line)
	}
	return lines
}

// lastProgramError returns the last error of a PostgreSQL that did not get as far as its log, or "".
func lastProgramError(patroniLog string) string {
	for _, line := range outputSinceServer(patroniLog) {
		if programError.MatchString(line) && !strings.Contains(line, "the database system is") { // the answer to a login
			return run.Excerpt(line)
		}
	}
	return ""
}

// repeatedException returns the exception that ends each of Patroni's attempts to start PostgreSQL, or "".
func repeatedException(patroniLog string) string {
	lines := outputSinceServer(patroniLog)
	last := slices.IndexFunc(lines, hostException.MatchString)
	if last < 0 || last > maxLinesPerAttempt || strings.Count(strings.Join(lines, "\n"), lines[last]) < minRepeats {
		return ""
	}
	return "Patroni fails with " + run.Excerpt(lines[last])
}

// findImmutable returns the data directory or one of its entries if not even root can change it, or "".
func findImmutable(dataDir string) string {
	paths := []string{dataDir}
	entries, _ := os.ReadDir(dataDir) // PostgreSQL reports an unreadable directory
	for _, entry := range entries {
		if name := entry.Name(); remedy.Quote(name) == name { // postgres chooses the names
			paths = append(paths, filepath.Join(dataDir, name))
		}
	}
	for _, path := range paths {
		if fsx.IsImmutable(path) {
			return path
		}
	}
	return ""
}
