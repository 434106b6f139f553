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
	"pgha/internal/base/apt"
	"pgha/internal/pg/patroni"
	"pgha/internal/pg/postgres"
	"pgha/internal/pg/sqladmin"
)

// minLogReadInterval limits how often the logs are read while PostgreSQL fails to start.
const minLogReadInterval = 3 * time.Second

// lastFatal returns the last FATAL or PANIC message with its DETAIL and HINT, and the PID that logged it.
func lastFatal(lines []postgres.LogLine) (reason, pid string) {
	for i := len(lines) - 1; i >= 0; i-- {
		l := lines[i]
		if l.Severity != "FATAL" && l.Severity != "PANIC" {
			continue
		}
		var before []string // the preceding lines name the configuration errors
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

// parseStartFailure finds why PostgreSQL's last start failed. Early output is in Patroni's log; once the logging collector runs,
// it is in the server log.
func parseStartFailure(patroniLog, serverLog string) string {
	lines := postgres.ParseLogLines(patroniLog)
	if len(lines) == 0 {
		return ""
	}
	lastPID := lines[len(lines)-1].PID
	for i, l := range lines {
		if l.PID == lastPID {
			lines = lines[i:]
			break
		}
	}
	if reason, pid := lastFatal(lines); pid == lastPID {
		return reason
	}
	var since []postgres.LogLine
	for _, l := range postgres.ParseLogLines(serverLog) {
		if l.At >= lines[0].At {
			since = append(since, l)
		}
	}
	reason, _ := lastFatal(since)
	return reason
}

// StartFailure returns PostgreSQL's message about its last failed start, with a remedy, or "" if the logs have none.
func (m *Manager) StartFailure() string {
	reason := parseStartFailure(postgres.LogTail(filepath.Join(m.n.Paths.Log, "patroni.log")),
		postgres.NewestLogTail(m.n.Paths.LogFiles().Postgres))
	if reason == "" {
		return ""
	}
	return withOverrides(withRemedy(reason, m.peerPackages()), m.n.Config.Postgres.DataDir)
}

var (
	missingFile      = regexp.MustCompile(`could not (?:access file|load library) "([^"]+)"`)
	missingLocale    = regexp.MustCompile(`parameter "lc_\w+": "([^"]+)"`)
	missingZone      = regexp.MustCompile(`parameter "TimeZone": "`)
	missingDir       = regexp.MustCompile(`directory "([^"]+)" does not exist`)
	readOnlyLocation = regexp.MustCompile(`could not (?:set permissions on|create) directory "(/[^"]+?)(?:/PG_\d+_\d+)?": Read-only`)
	settingFault     = regexp.MustCompile(`could not (?:map|create) .*(?:shared memory|semaphores)|parameter "|must be less than|` +
		`could not (?:access file|load library)`)
)

// withRemedy appends a remedy to a start failure. packages maps library names to their OS packages on other nodes.
func withRemedy(reason string, packages map[string]string) string {
	if m := missingFile.FindStringSubmatch(reason); m != nil {
		return reason + ": " + libraryRemedy(m[1], packages)
	}
	if m := missingLocale.FindStringSubmatch(reason); m != nil {
		return reason + ": " + localeRemedy(m[1])
	}
	if missingZone.MatchString(reason) {
		return reason + ": apt install " + apt.LegacyZonesPackage
	}
	if m := missingDir.FindStringSubmatch(reason); m != nil {
		return fmt.Sprintf("directory %q does not exist: install -d -m 700 -o postgres -g postgres %s", m[1], sqladmin.QuoteShell(m[1]))
	}
	if readOnlyLocation.MatchString(reason) {
		return withSandboxRemedy(reason)
	}
	if strings.Contains(reason, "Read-only file system") {
		return reason + ": restart the service to add this disk to its sandbox (systemctl stop pgha; systemctl start pgha); " +
			"if that does not help, the kernel has remounted the disk read-only (dmesg)"
	}
	return reason
}

// withSandboxRemedy appends a remedy if replay or a copy cannot create a tablespace. No link leads there yet, so a restart alone does not
// extend the sandbox.
func withSandboxRemedy(reason string) string {
	m := readOnlyLocation.FindStringSubmatch(reason)
	if m == nil {
		return reason
	}
	return fmt.Sprintf("%s: unless the disk has failed (dmesg), create %[2]q for postgres on that host and add it to the sandbox "+
		"(systemctl edit pgha: ReadWritePaths=%[2]q under [Service], then systemctl stop pgha; systemctl start pgha)", reason, m[1])
}

// withOverrides appends the names that ALTER SYSTEM has set, if a setting may have caused the failure. Without a server, no command shows
// or resets them. Values may be secret.
func withOverrides(reason, dataDir string) string {
	if !settingFault.MatchString(reason) {
		return reason
	}
	conf, _ := postgres.ReadDataFile(dataDir, patroni.AutoConf) // PostgreSQL reports an unreadable file
	var names []string
	for line := range strings.Lines(string(conf)) {
		if name := patroni.ParameterName(line); name != "" {
			names = append(names, name)
		}
	}
	if len(names) == 0 {
		return reason
	}
	return fmt.Sprintf("%s; ALTER SYSTEM overrides the cluster's settings for %s: if one is the cause, delete its line in %s",
		reason, strings.Join(names, ", "), filepath.Join(dataDir, patroni.AutoConf))
}

// startFailureCache holds the reason for a failed start until PostgreSQL runs.
type startFailureCache struct {
	mu     sync.Mutex
	text   string
	readAt time.Time
}

// NotRunningReason returns why the PostgreSQL of r does not start, with a remedy, or "".
func (m *Manager) NotRunningReason(r api.PostgresReport) string {
	m.startFailure.mu.Lock()
	defer m.startFailure.mu.Unlock()
	switch {
	case r.Role != "":
		m.startFailure.text, m.startFailure.readAt = "", time.Time{}
	case r.State == patroni.StartFailed && time.Since(m.startFailure.readAt) > minLogReadInterval:
		m.startFailure.text, m.startFailure.readAt = cmp.Or(m.StartFailure(), m.startFailure.text), time.Now()
	}
	return m.startFailure.text
}
