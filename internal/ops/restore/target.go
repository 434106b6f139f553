package restore

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/node"
	"pgha/internal/pg/pgbackrest"
)

// Target is a recovery target. At most one of At, Point and Position is set. Nodes exchange it, and etcd stores it.
type Target struct {
	At    time.Time `json:"at,omitzero"`
	Point string    `json:"point,omitempty"` // the name of a restore point
	// Timeline is replayed to its end; 0 selects the timeline that was active at the target.
	Timeline uint32   `json:"timeline,omitempty"`
	Position Position `json:"position,omitzero"`
	// ArchiveEnd is the newest state that the archive reaches. Unlike the latest state, it may lack commits.
	// It is set only in a rescue, in which no node of version 0.5.0 takes part.
	ArchiveEnd bool `json:"archive_end,omitzero"`
}

// Latest returns the target that includes every commit. It is the zero value.
func Latest() Target { return Target{} }

// IsLatest reports whether the target includes every commit.
func (t Target) IsLatest() bool { return t == Latest() }

// timeLayout formats times so that they are also valid input.
const timeLayout = "2006-01-02 15:04:05-07"

func formatTime(t time.Time) string { return t.UTC().Format(timeLayout) }

// String returns the form that [parseTarget] accepts.
func (t Target) String() string {
	switch {
	case t.Point != "":
		return pointPrefix + t.Point
	case t.Position.isSet():
		return t.Position.String()
	case t.At.IsZero():
		return latestKeyword
	case t.At.Nanosecond() != 0:
		return t.At.UTC().Format("2006-01-02 15:04:05.999999-07")
	}
	return formatTime(t.At)
}

const (
	latestKeyword   = "latest"
	pointPrefix     = "point:"
	maxPointNameLen = 63                         // PostgreSQL's limit, in bytes
	maxAgo          = 100 * 365 * 24 * time.Hour // a time.Duration overflows at 292 years
)

var (
	agoRE  = regexp.MustCompile(`(?i)^(\d{1,6}) ?(s|sec|seconds?|m|min|minutes?|h|hours?|d|days?) ago$`)
	timeRE = regexp.MustCompile(`(?i)^(?:(\d{4}-\d\d-\d\d|today|yesterday)(?: +|T))?(\d{1,2}:\d\d(?::\d\d(?:[.,]\d{1,9})?)?) ?(Z|[+-]\d\d(?::?\d\d)?|[A-Z]{2,5}|[A-Z_]+/[A-Z0-9_+/-]+)?$`)
	dateRE = regexp.MustCompile(`^\d{4}-\d\d-\d\d$`)
)

// requestTime returns the reference for relative times: at, or the current time if at is zero.
func requestTime(at time.Time) time.Time {
	if at.IsZero() {
		return time.Now()
	}
	return at
}

// parseRequest parses the target of an operation, by the majority's clock if this node's is wrong. It refuses a position while a node
// runs a version that may not know positions.
func parseRequest(n *node.Node, text string, asked time.Time) (Target, error) {
	t, err := parseTarget(text, n.Clock().Correct(requestTime(asked)), time.Local)
	if err == nil && t.Position.isSet() {
		err = node.RequireOneVersion(n.World().Members)
	}
	return t, err
}

// parseTarget parses an operator's target. It refuses ambiguous times, including a time without a zone, because the operator's
// zone may differ from the host's.
func parseTarget(text string, now time.Time, local *time.Location) (Target, error) {
	refuse := func(format string, args ...any) (Target, error) {
		return Target{}, cluster.Errorf(cluster.CodeBadRequest, format, args...)
	}
	text = strings.TrimSpace(text)
	if strings.EqualFold(text, latestKeyword) {
		return Latest(), nil
	}
	if point, ok := strings.CutPrefix(text, pointPrefix); ok {
		if point == "" || len(point) > maxPointNameLen || strings.ContainsFunc(point, func(r rune) bool { return r < ' ' }) {
			return refuse("a restore point has a name of 1 to %d bytes, such as point:before-release", maxPointNameLen)
		}
		return Target{Point: point}, nil
	}
	if strings.HasPrefix(text, positionPrefix) {
		position, err := parsePosition(text)
		return Target{Position: position}, err
	}
	if m := agoRE.FindStringSubmatch(text); m != nil {
		n, _ := strconv.Atoi(m[1])
		unit := map[byte]time.Duration{'s': time.Second, 'm': time.Minute, 'h': time.Hour, 'd': 24 * time.Hour}[strings.ToLower(m[2])[0]]
		if time.Duration(n) > maxAgo/unit {
			return refuse("%q is more than 100 years ago: pgha backup shows the restorable period", text)
		}
		return Target{At: now.Add(-time.Duration(n) * unit).UTC()}, nil
	}
	m := timeRE.FindStringSubmatch(text)
	switch {
	case dateRE.MatchString(text):
		return refuse("%s has no time of day: use a form such as \"%s 14:02:59+00\"", text, text)
	case m == nil, strings.EqualFold(m[3], "am"), strings.EqualFold(m[3], "pm"):
		return refuse("%q is not a time: use a form such as \"%s\", 14:02+01, \"10 min ago\", latest or point:NAME", text, formatTime(now))
	case m[3] == "":
		offset := now.In(local).Format("-07:00")
		if offset == "+00:00" {
			return refuse("%s is ambiguous: add a zone, such as \"%s+00\" for UTC, this host's time zone", text, text)
		}
		return refuse("%s is ambiguous: add a zone, such as \"%s%s\" for this host's time zone, or \"%s+00\" for UTC",
			text, text, strings.TrimSuffix(offset, ":00"), text)
	}
	tz, err := parseZone(m[3], local)
	if err != nil {
		return Target{}, err
	}
	day, clock := strings.ToLower(m[1]), strings.Replace(m[2], ",", ".", 1)
	if !dateRE.MatchString(day) {
		d := now.In(tz.loc)
		if day == "yesterday" {
			d = time.Date(d.Year(), d.Month(), d.Day()-1, 12, 0, 0, 0, tz.loc)
		}
		day = d.Format(time.DateOnly)
	}
	if strings.Count(clock, ":") == 1 {
		clock += ":00"
	}
	wall, err := time.Parse("2006-01-02 15:04:05", day+" "+clock)
	if err != nil {
		return refuse("%s %s is not a valid time", day, clock)
	}
	all := tz.instants(wall)
	switch {
	case len(all) == 0 && tz.abbrev != "":
		return refuse("%s is ambiguous and is not this host's time zone at that time: use an offset such as +01", tz.abbrev)
	case len(all) == 0:
		return refuse("a clock change in %s skipped %s on that day: give the time in UTC, with +00", tz.loc, clock)
	case len(all) > 1:
		return refuse("%s occurred twice on that day in %s: write %s or %s",
			clock, tz.loc, all[0].Format("15:04:05-07"), all[1].Format("15:04:05-07"))
	case all[0].After(now):
		if m[1] == "" {
			return refuse("%s is in the future: it is %s. For another day add its date", text, formatTime(now))
		}
		return refuse("%s is in the future: it is %s by this host's clock", text, formatTime(now))
	}
	return Target{At: all[0].UTC()}, nil
}

// zone is a parsed time zone.
type zone struct {
	loc    *time.Location
	abbrev string // required abbreviation, such as CET; "" for any
}

// parseZone parses a UTC offset, an IANA name, or an abbreviation of this host's zone.
func parseZone(text string, local *time.Location) (zone, error) {
	switch upper := strings.ToUpper(text); {
	case upper == "Z", upper == "UTC", upper == "GMT":
		return zone{loc: time.UTC}, nil
	case text[0] == '+', text[0] == '-':
		digits := strings.Replace(text[1:], ":", "", 1) + "00"
		hours, _ := strconv.Atoi(digits[:2])
		minutes, _ := strconv.Atoi(digits[2:4])
		if hours > 15 || minutes > 59 {
			return zone{}, cluster.Errorf(cluster.CodeBadRequest, "%s is not a time zone: offsets range from -12 to +14", text)
		}
		seconds := (hours*60 + minutes) * 60
		if text[0] == '-' {
			seconds = -seconds
		}
		return zone{loc: time.FixedZone(text, seconds)}, nil
	case strings.Contains(text, "/"):
		loc, err := time.LoadLocation(text)
		if err != nil {
			return zone{}, cluster.Errorf(cluster.CodeBadRequest, "this host does not know the zone %s: use an offset such as +01", text)
		}
		return zone{loc: loc}, nil
	default:
		return zone{loc: local, abbrev: upper}, nil
	}
}

// instants returns the instants that match a wall-clock time: two if a clock change repeats it, none if a change skips it.
func (z zone) instants(wall time.Time) (out []time.Time) {
	for _, near := range []time.Duration{-24 * time.Hour, 24 * time.Hour} {
		_, offset := wall.Add(near).In(z.loc).Zone()
		at := wall.Add(-time.Duration(offset) * time.Second).In(z.loc)
		name, actualOffset := at.Zone()
		if actualOffset == offset && (z.abbrev == "" || name == z.abbrev) && !slices.ContainsFunc(out, at.Equal) {
			out = append(out, at)
		}
	}
	return out
}

// coverage lists a repository's backups and WAL gaps.
type coverage struct {
	backups []pgbackrest.Backup // the oldest first
	gaps    []pgbackrest.Gap
}

// until drops the backups that were incomplete at a time, unless none would remain. A zero time keeps all.
func (cov coverage) until(at time.Time) coverage {
	if at.IsZero() {
		return cov
	}
	completed := slices.DeleteFunc(slices.Clone(cov.backups), func(b pgbackrest.Backup) bool { return at.Before(restorableFrom(b)) })
	if len(completed) > 0 {
		cov.backups = completed
	}
	return cov
}

func errNoBackup() error {
	return cluster.Errorf(cluster.CodeConflict, "there is no backup yet: make one with pgha backup now")
}

// missingWALError is the refusal of a target beyond a gap in the archive.
type missingWALError struct {
	error
	first pgbackrest.Segment
}

func (m missingWALError) Unwrap() error { return m.error }

// decideBaseBackups returns the backups that reach a target, newest first. A restore point may lie after any of them. pgBackRest
// does not report missing WAL and PostgreSQL would just end its recovery there, so a gap is refused here.
func decideBaseBackups(t Target, cov coverage) ([]pgbackrest.Backup, error) {
	if len(cov.backups) == 0 {
		return nil, errNoBackup()
	}
	usable := slices.Clone(cov.backups)
	slices.Reverse(usable)
	if !t.At.IsZero() {
		usable = slices.DeleteFunc(usable, func(b pgbackrest.Backup) bool { return t.At.Before(restorableFrom(b)) })
		if len(usable) == 0 {
			return nil, cluster.Errorf(cluster.CodeBadRequest, "the oldest time is %s: there is no earlier backup",
				formatTime(restorableFrom(cov.backups[0])))
		}
	}
	if t.Point != "" {
		return usable, nil
	}
	for _, g := range cov.gaps {
		if isBlockingGap(g, usable[0], t) {
			return nil, missingWALError{gapRefusal(g, cov.backups), g.First}
		}
		usable = slices.DeleteFunc(usable, func(b pgbackrest.Backup) bool { return isBlockingGap(g, b, t) })
	}
	return usable, nil
}

// restorableFrom returns the earliest target time for a backup. It adds a second because the stop time is truncated to seconds.
func restorableFrom(b pgbackrest.Backup) time.Time { return b.Stop.Add(time.Second) }

// isBlockingGap reports whether missing WAL lies between a backup and a target.
func isBlockingGap(g pgbackrest.Gap, base pgbackrest.Backup, t Target) bool {
	if segmentBefore(g.Last, base.From) {
		return false
	}
	// The WAL before the gap covers the commits until g.After.
	return t.At.IsZero() || g.After.IsZero() || !t.At.Before(g.After)
}

// segmentBefore compares WAL positions, ignoring timelines.
func segmentBefore(a, b pgbackrest.Segment) bool {
	return a.Log < b.Log || a.Log == b.Log && a.File < b.File
}

// gapRefusal describes a gap and the restorable times around it.
func gapRefusal(g pgbackrest.Gap, backups []pgbackrest.Backup) error {
	text := "WAL is missing"
	if !g.After.IsZero() {
		text += " from " + formatTime(g.After)
	}
	if !g.Before.IsZero() {
		text += " to " + formatTime(g.Before)
	}
	i := slices.IndexFunc(backups, func(b pgbackrest.Backup) bool { return segmentBefore(g.Last, b.From) })
	switch {
	case g.After.IsZero() && i >= 0:
		text += fmt.Sprintf(": choose a time from %s on", formatTime(restorableFrom(backups[i])))
	case g.After.IsZero():
		text += ": make a full backup with pgha backup now --full"
	case i >= 0:
		text += fmt.Sprintf(": choose a time before it, or from %s on", formatTime(restorableFrom(backups[i])))
	default:
		text += ": choose a time before it"
	}
	return cluster.Errorf(cluster.CodeConflict, "%s", text)
}

// refuseNotReached suggests a reachable target when the WAL ends before t.
func refuseNotReached(t Target, e targetNotReachedError) error {
	switch {
	case t.Point != "":
		return cluster.Errorf(cluster.CodeBadRequest,
			"there is no restore point %q in the retained WAL: see pgha backup list for the restorable period", t.Point)
	case t.Position.isSet():
		return cluster.Errorf(cluster.CodeBadRequest, "the WAL ends before %s; for the newest state: --to latest", t)
	case e.lastCommit.IsZero():
		return cluster.Errorf(cluster.CodeBadRequest, "nothing was committed between the backup and %s: for the newest state: --to latest", t)
	}
	// PostgreSQL stops at a time when it sees a commit after it.
	return cluster.Errorf(cluster.CodeBadRequest, "the newest time is %s; for the newest state: --to latest",
		formatTime(e.lastCommit.Add(-time.Microsecond)))
}

func formatBytes(n int64) string { return config.FormatBytes(uint64(max(n, 0))) }
