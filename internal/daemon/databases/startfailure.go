package databases

import (
	"cmp"
	"fmt"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"time"

	"pgha/api"
	"pgha/internal/base/host"
	"pgha/internal/pg/patroni"
	"pgha/internal/pg/postgres"
	"pgha/internal/pg/sqladmin"
)

// failureEvery bounds how often the logs are read while PostgreSQL does not start.
const failureEvery = 3 * time.Second

// lastFatal returns the last reason for which one of these processes has ended, with
// what PostgreSQL adds to it, and the process.
func lastFatal(lines []postgres.LogLine) (reason, pid string) {
	for i := len(lines) - 1; i >= 0; i-- {
		l := lines[i]
		if l.Severity != "FATAL" && l.Severity != "PANIC" {
			continue
		}
		var before []string // that the configuration has errors says less than which
		for _, b := range lines[:i] {
			if b.PID == l.PID && b.Severity == "LOG" {
				before = append(before, b.Text)
			}
		}
		if strings.Contains(l.Text, "configuration file") && len(before) > 0 {
			return strings.Join(before, "; "), l.PID
		}
		reason = l.Text
		for _, more := range lines[i+1:] {
			if more.PID != l.PID || more.Severity != "DETAIL" && more.Severity != "HINT" {
				break
			}
			reason += ": " + strings.TrimSuffix(more.Text, ".")
		}
		return reason, l.PID
	}
	return "", ""
}

// startFailure finds why PostgreSQL's last start has failed: in what Patroni has
// passed on of it, or from where PostgreSQL has a log of its own, in that.
func startFailure(patroniLog, serverLog string) string {
	first := postgres.LogLines(patroniLog)
	if len(first) == 0 {
		return ""
	}
	last := first[len(first)-1].PID
	for i, l := range first {
		if l.PID == last {
			first = first[i:]
			break
		}
	}
	if reason, pid := lastFatal(first); pid == last {
		return reason
	}
	var since []postgres.LogLine
	for _, l := range postgres.LogLines(serverLog) {
		if l.At >= first[0].At {
			since = append(since, l)
		}
	}
	reason, _ := lastFatal(since)
	return reason
}

// StartFailure returns why the last start of this host's PostgreSQL has failed, in its
// own words, and what to do; "" if the logs do not say.
func (d *Databases) StartFailure() string {
	reason := startFailure(postgres.LogTail(filepath.Join(d.n.Paths.Log, "patroni.log")), postgres.NewestLog(d.n.Paths.LogFiles().Postgres))
	if reason == "" {
		return ""
	}
	return withRemedy(reason, d.othersPackages())
}

var (
	missingFile   = regexp.MustCompile(`could not (?:access file|load library) "([^"]+)"`)
	missingLocale = regexp.MustCompile(`parameter "lc_\w+": "([^"]+)"`)
	missingZone   = regexp.MustCompile(`parameter "TimeZone": "`)
	missingDir    = regexp.MustCompile(`directory "([^"]+)" does not exist`)
)

// withRemedy adds to why PostgreSQL does not start what to do. packages are those of
// which the other nodes have libraries.
func withRemedy(reason string, packages map[string]string) string {
	if m := missingFile.FindStringSubmatch(reason); m != nil {
		return reason + ": " + libraryRemedy(m[1], packages)
	}
	if m := missingLocale.FindStringSubmatch(reason); m != nil {
		return reason + ": " + localeRemedy(m[1])
	}
	if missingZone.MatchString(reason) {
		return reason + ": apt install " + host.LegacyZonesPackage
	}
	if m := missingDir.FindStringSubmatch(reason); m != nil {
		return fmt.Sprintf("directory %q does not exist: install -d -m 700 -o postgres -g postgres %s", m[1], sqladmin.QuoteShell(m[1]))
	}
	if strings.Contains(reason, "Read-only file system") {
		return reason + ": have the sandbox learn of this disk (systemctl stop pgha; systemctl start pgha); if that does not help, the kernel has made it read-only (dmesg)"
	}
	return reason
}

// failure remembers why PostgreSQL does not start, until it runs.
type failure struct {
	mu   sync.Mutex
	text string
	read time.Time
}

// WhyNotRunning says why the PostgreSQL of a report does not start, and what to do.
func (d *Databases) WhyNotRunning(r api.PostgresReport) string {
	d.failed.mu.Lock()
	defer d.failed.mu.Unlock()
	switch {
	case r.Role != "":
		d.failed.text, d.failed.read = "", time.Time{}
	case r.State == patroni.StartFailed && time.Since(d.failed.read) > failureEvery:
		d.failed.text, d.failed.read = cmp.Or(d.StartFailure(), d.failed.text), time.Now()
	}
	return d.failed.text
}
