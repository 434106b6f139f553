package databases

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"pgha/api"
	"pgha/internal/base/apt"
	"pgha/internal/base/fsx"
	"pgha/internal/base/remedy"
	"pgha/internal/pg/patroni"
	"pgha/internal/pg/postgres"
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
		if len(before) > 0 && followsItsCause.MatchString(reason) {
			reason += ": " + before[len(before)-1]
		}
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
	if reason := cmp.Or(repeatedException(patroniLog), lastProgramError(patroniLog)); reason != "" {
		return reason
	}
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
	if i := slices.IndexFunc(since, func(l postgres.LogLine) bool { return killedStartup.MatchString(l.Text) }); reason == "" && i >= 0 {
		return since[i].Text
	}
	return reason
}

// startFailure explains a failed start. The zero value means that there is none.
type startFailure struct {
	text      string   // the cause and any remedy
	command   string   // the end of text, if the remedy is one command
	overrides []string // the parameters of ALTER SYSTEM that the command removes
}

// repairedBy returns a failure whose remedy is a command. Patroni keeps trying, so no further step is needed.
func repairedBy(cause, command string) startFailure {
	return startFailure{text: cause + "; PostgreSQL starts by itself after: " + command, command: command}
}

// readStartFailure explains PostgreSQL's last failed start from the logs. An exception leaves Patroni in any state.
func (m *Manager) readStartFailure(state string) startFailure {
	patroniLog := postgres.LogTail(filepath.Join(m.n.Paths.Log, "patroni.log"))
	reason := repeatedException(patroniLog)
	if state == patroni.StartFailed {
		reason = parseStartFailure(patroniLog, postgres.NewestLogTail(m.n.Paths.LogFiles().Postgres))
	}
	if reason == "" {
		return startFailure{}
	}
	dataDir := m.n.Config.Postgres.DataDir
	if path := findImmutable(dataDir); path != "" && strings.Contains(reason, "Operation not permitted") {
		return repairedBy(path+" is immutable", "chattr -i "+remedy.Quote(path))
	}
	conf, _ := postgres.ReadDataFile(dataDir, patroni.AutoConf) // PostgreSQL reports an unreadable file
	return explainStartFailure(reason, dataDir, string(conf), m.peerPackages())
}

var (
	missingFile      = regexp.MustCompile(`could not (?:access file|load library) "([^"]+)"`)
	missingLocale    = regexp.MustCompile(`parameter "lc_\w+": "([^"]+)"`)
	missingZone      = regexp.MustCompile(`parameter "TimeZone": "`)
	missingDir       = regexp.MustCompile(`directory "([^"]+)" does not exist`)
	readOnlyLocation = regexp.MustCompile(`could not (?:set permissions on|create) directory "(/[^"]+?)(?:/PG_\d+_\d+)?": Read-only`)
	wrongLine        = regexp.MustCompile(`in file "(/[^"]+)" line (\d+)`)
	damagedLockFile  = regexp.MustCompile(`lock file "((?:[^"]*/)?(?:postmaster\.pid|\.s\.PGSQL\.\d+\.lock))"(?: is empty|: ")`)
	noSysVSegment    = regexp.MustCompile(`could not create shared memory segment: (?:No space left on device|Invalid argument)`)
	wrongDataAccess  = regexp.MustCompile(`data directory "[^"]+" has (wrong ownership|invalid permissions)`)
	deniedPath       = regexp.MustCompile(`could not (?:open|read) [a-z ]*"([^"]+)": Permission denied|Permission denied: '([^']+)'`)
	closedSegment    = regexp.MustCompile(`segment "/PostgreSQL\.\d+"[^:]*: (Permission denied|Read-only file system|No space left)`)
	closedLog        = regexp.MustCompile(`could not open log file "(/[\w/]+/postgresql-\w+\.\w+)": Permission denied`)
	closingRule      = regexp.MustCompile(`^[a-zA-Z]\S*\s+/dev/shm/?\s+[01]?[0-7][0-7][0-6]\b`)
	followsItsCause  = regexp.MustCompile(`^could not (?:load \S*pg_hba\.conf|create any )`)
	killedStartup    = regexp.MustCompile(`^startup process \(PID \d+\) was terminated by signal`)
)

// raiseSysVLimits allows the most segments that Linux supports, and restores its defaults for their size.
const raiseSysVLimits = "sysctl -w kernel.shmmni=32768 kernel.shmmax=18446744073692774399 kernel.shmall=18446744073692774399"

// explainStartFailure adds a remedy to PostgreSQL's message, if it knows one. autoConf is the text of postgresql.auto.conf, and
// packages maps library names to their OS packages on other nodes.
func explainStartFailure(reason, dataDir, autoConf string, packages map[string]string) startFailure {
	if command := installCommand(reason, packages); command != "" {
		return repairedBy(reason, command)
	}
	if names := blameOverrides(reason, autoConf); len(names) > 0 {
		cause, _, _ := strings.Cut(reason, ": This error") // PostgreSQL's long hint
		f := repairedBy(fmt.Sprintf("ALTER SYSTEM has set %s (%s)", api.AndList(names), cause), remedy.Fix)
		f.overrides = names
		return f
	}
	if m := closedSegment.FindStringSubmatch(reason); m != nil {
		return explainClosedSegment(m[1])
	}
	if fault := noSysVSegment.FindString(reason); fault != "" {
		return repairedBy("the kernel's limits of shared memory are too low ("+fault+"); raise them in /etc/sysctl.d too", raiseSysVLimits)
	}
	if strings.Contains(reason, "No such file or directory") {
		if command := emptyDirsCommand(dataDir); command != "" {
			return repairedBy("the empty directories in "+dataDir+" were deleted ("+reason+")", command)
		}
	}
	if m := missingDir.FindStringSubmatch(reason); m != nil {
		if command := createCommand(inDataDir(dataDir, m[1])); command != "" {
			return repairedBy(m[0], command)
		}
	}
	if command := fileCommand(reason, dataDir); command != "" {
		return repairedBy(reason, command)
	}
	return startFailure{text: withAdvice(reason)}
}

// explainClosedSegment explains the operating system's error for a segment of POSIX shared memory.
func explainClosedSegment(fault string) startFailure {
	cause := "PostgreSQL cannot create its shared memory in /dev/shm (" + fault + ")"
	switch fault {
	case "No space left":
		return startFailure{text: cause + ": delete what other programs have left there, or enlarge it"}
	case "Read-only file system":
		return repairedBy(cause, "mount -o remount,rw /dev/shm")
	}
	const open = "chmod 1777 /dev/shm"
	rules, _ := filepath.Glob("/etc/tmpfiles.d/*.conf") // the pattern is valid
	for _, path := range rules {
		text, _ := os.ReadFile(path) // systemd ignores an unreadable file too
		if line := slices.IndexFunc(strings.Split(string(text), "\n"), closingRule.MatchString); line >= 0 {
			disable := fmt.Sprintf("sed -i '%ds/^/#/' %s", line+1, remedy.Quote(path))
			return repairedBy(cause+", which "+path+" closes at each boot", disable+" && "+open)
		}
	}
	return repairedBy(cause, open)
}

// installCommand returns the command that installs a missing library, locale or time zone, or "".
func installCommand(reason string, packages map[string]string) string {
	if m := missingFile.FindStringSubmatch(reason); m != nil && packages[libraryName(m[1])] != "" {
		return libraryRemedy(m[1], packages) + " --reinstall" // the package may have lost the file
	}
	if m := missingLocale.FindStringSubmatch(reason); m != nil {
		return localeCommand(m[1])
	}
	if missingZone.MatchString(reason) {
		return zonesCommand()
	}
	return ""
}

// zonesCommand returns the command that installs the missing time zones. Debian 13 has moved their old names to a package of their own.
func zonesCommand() string {
	if _, err := os.Stat("/usr/share/zoneinfo/Etc/UTC"); err != nil {
		return "apt install --reinstall tzdata"
	}
	return "apt install " + apt.LegacyZonesPackage
}

// fileCommand returns the command that repairs a file, or "". The user postgres can forge the log and replace a file by a link, so a
// command either acts as that user or follows no link.
func fileCommand(reason, dataDir string) string {
	if m := wrongLine.FindStringSubmatch(reason); m != nil && fsx.IsWithin(dataDir, m[1]) {
		return fmt.Sprintf("%ssed -i '%ss/^/#/' %s", asPostgres, m[2], remedy.Quote(m[1]))
	}
	if m := damagedLockFile.FindStringSubmatch(reason); m != nil {
		return asPostgres + "rm -f " + remedy.Quote(inDataDir(dataDir, m[1])) // a running server has a valid one
	}
	if m := wrongDataAccess.FindStringSubmatch(reason); m != nil {
		if m[1] == "wrong ownership" {
			return remedy.Fix
		}
		return asPostgres + "chmod 700 " + remedy.Quote(dataDir)
	}
	if m := closedLog.FindStringSubmatch(reason); m != nil {
		return fmt.Sprintf("%smv --backup=numbered -T %s %[2]s.old", asPostgres, m[1])
	}
	if m := deniedPath.FindStringSubmatch(reason); m != nil && fsx.IsWithin(dataDir, inDataDir(dataDir, m[1]+m[2])) {
		// The fault may be that of a parent directory.
		return fmt.Sprintf("chown -hR postgres: %[1]s && %[2]schmod -R u+rwX %[1]s", remedy.Quote(filepath.Clean(dataDir)), asPostgres)
	}
	return ""
}

// inDataDir resolves a path of PostgreSQL's messages.
func inDataDir(dataDir, path string) string {
	if filepath.IsAbs(path) {
		return filepath.Clean(path)
	}
	return filepath.Join(dataDir, path)
}

// withAdvice appends the remedies that need a person's choice.
func withAdvice(reason string) string {
	if m := missingFile.FindStringSubmatch(reason); m != nil {
		return reason + ": " + libraryRemedy(m[1], nil)
	}
	if m := missingLocale.FindStringSubmatch(reason); m != nil {
		return reason + ": " + localeRemedy(m[1])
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

// startFailureCache holds the reason for a failed start until PostgreSQL runs.
type startFailureCache struct {
	mu        sync.Mutex
	last      startFailure
	readAt    time.Time
	scannedAt time.Time // for an exception; apart from readAt, because Patroni shows a failed start only briefly
}

// NotRunningReason returns why the PostgreSQL of r does not start, with a remedy, or "".
func (m *Manager) NotRunningReason(r api.PostgresReport) string {
	m.startFailure.mu.Lock()
	defer m.startFailure.mu.Unlock()
	switch {
	case r.Role != "":
		m.startFailure.last, m.startFailure.readAt = startFailure{}, time.Time{}
	case r.State != "" && r.State != patroni.StartFailed && time.Since(m.startFailure.scannedAt) > minLogReadInterval:
		m.startFailure.scannedAt = time.Now()
		if f := m.readStartFailure(r.State); f.text != "" {
			m.startFailure.last = f
		}
	case r.State == patroni.StartFailed && time.Since(m.startFailure.readAt) > minLogReadInterval:
		m.startFailure.readAt = time.Now()
		if f := m.readStartFailure(r.State); f.text != "" {
			m.startFailure.last = f
		}
	}
	return m.startFailure.last.text
}

// reportStartCommand adds the command of the failure that r has from [Manager.NotRunningReason].
func (m *Manager) reportStartCommand(_ context.Context, r *api.Report) {
	m.startFailure.mu.Lock()
	defer m.startFailure.mu.Unlock()
	if r.Postgres.Failure == m.startFailure.last.text {
		r.Postgres.FailureCommand = m.startFailure.last.command
	}
}
