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
	"pgha/internal/pg/pgbackrest"
)

// target is what to go back to. The zero value is the newest state.
type target struct {
	at    time.Time
	point string // a restore point
	// timeline is followed to its end; 0: the one that was in force at that time.
	timeline uint32
}

// moment is how times are told. They can be typed as they are.
const moment = "2006-01-02 15:04:05-07"

func told(t time.Time) string { return t.UTC().Format(moment) }

// String is what [parseTarget] reads.
func (t target) String() string {
	switch {
	case t.point != "":
		return pointPrefix + t.point
	case t.at.IsZero():
		return newest
	case t.at.Nanosecond() != 0:
		return t.at.UTC().Format("2006-01-02 15:04:05.999999-07")
	}
	return told(t.at)
}

const (
	newest      = "latest"
	pointPrefix = "point:"
	maxPoint    = 63                         // bytes, of PostgreSQL
	maxAgo      = 100 * 365 * 24 * time.Hour // a time.Duration overflows at 292 years
)

var (
	agoRE  = regexp.MustCompile(`(?i)^(\d{1,6}) ?(s|sec|seconds?|m|min|minutes?|h|hours?|d|days?) ago$`)
	timeRE = regexp.MustCompile(`(?i)^(?:(\d{4}-\d\d-\d\d|today|yesterday)(?: +|T))?(\d{1,2}:\d\d(?::\d\d(?:[.,]\d{1,9})?)?) ?(Z|[+-]\d\d(?::?\d\d)?|[A-Z]{2,5}|[A-Z_]+/[A-Z0-9_+/-]+)?$`)
	dateRE = regexp.MustCompile(`^\d{4}-\d\d-\d\d$`)
)

// asked is the time against which a request is read.
func asked(at time.Time) time.Time {
	if at.IsZero() {
		return time.Now()
	}
	return at
}

// parseTarget reads a target as people write it. What could be two times is refused, and
// so is a time without a zone: the operator's is not this host's.
func parseTarget(text string, now time.Time, here *time.Location) (target, error) {
	refuse := func(format string, args ...any) (target, error) {
		return target{}, cluster.Refusal(cluster.CodeBadRequest, format, args...)
	}
	text = strings.TrimSpace(text)
	if strings.EqualFold(text, newest) {
		return target{}, nil
	}
	if point, ok := strings.CutPrefix(text, pointPrefix); ok {
		if point == "" || len(point) > maxPoint || strings.ContainsFunc(point, func(r rune) bool { return r < ' ' }) {
			return refuse("a restore point has a name of 1 to %d bytes, as point:before-release", maxPoint)
		}
		return target{point: point}, nil
	}
	if m := agoRE.FindStringSubmatch(text); m != nil {
		n, _ := strconv.Atoi(m[1])
		unit := map[byte]time.Duration{'s': time.Second, 'm': time.Minute, 'h': time.Hour, 'd': 24 * time.Hour}[strings.ToLower(m[2])[0]]
		if time.Duration(n) > maxAgo/unit {
			return refuse("%q is more than 100 years ago: pgha backup shows the restorable period", text)
		}
		return target{at: now.Add(-time.Duration(n) * unit).UTC()}, nil
	}
	m := timeRE.FindStringSubmatch(text)
	switch {
	case dateRE.MatchString(text):
		return refuse("which time on %s? Write it as \"%s 14:02:59+00\"", text, text)
	case m == nil, strings.EqualFold(m[3], "am"), strings.EqualFold(m[3], "pm"):
		return refuse("%q is no time: write it as \"%s\", 14:02+01 or \"10 min ago\"; or latest, or point:NAME", text, told(now))
	case m[3] == "":
		offset := now.In(here).Format("-07:00")
		if offset == "+00:00" {
			return refuse("%s is ambiguous: add a zone, as \"%s+00\" for UTC, which the clock of this host shows", text, text)
		}
		return refuse("%s is ambiguous: add a zone, as \"%s%s\" for the clock of this host, or \"%s+00\" for UTC", text, text, strings.TrimSuffix(offset, ":00"), text)
	}
	zones, err := zonesOf(m[3], here)
	if err != nil {
		return target{}, err
	}
	day, clock := strings.ToLower(m[1]), strings.Replace(m[2], ",", ".", 1)
	if !dateRE.MatchString(day) {
		d := now.In(zones.in)
		if day == "yesterday" {
			d = time.Date(d.Year(), d.Month(), d.Day()-1, 12, 0, 0, 0, zones.in)
		}
		day = d.Format(time.DateOnly)
	}
	if strings.Count(clock, ":") == 1 {
		clock += ":00"
	}
	wall, err := time.Parse("2006-01-02 15:04:05", day+" "+clock)
	if err != nil {
		return refuse("there is no time %s %s", day, clock)
	}
	all := zones.instants(wall)
	switch {
	case len(all) == 0 && zones.name != "":
		return refuse("%s is not the zone of this host at that time, and others use the same letters: write it in hours, as +01", zones.name)
	case len(all) == 0:
		return refuse("the clocks of %s were put forward over %s on that day: write it in UTC, as +00", zones.in, clock)
	case len(all) > 1:
		return refuse("%s was there twice on that day in %s: write %s or %s", clock, zones.in, all[0].Format("15:04:05-07"), all[1].Format("15:04:05-07"))
	case all[0].After(now):
		if m[1] == "" {
			return refuse("%s is in the future: it is %s. For another day add its date", text, told(now))
		}
		return refuse("%s is in the future: it is %s", text, told(now))
	}
	return target{at: all[0].UTC()}, nil
}

// zone is how a zone was written.
type zone struct {
	in   *time.Location
	name string // letters that it has to have there at that time, as CET; "": any
}

// zonesOf reads a zone: in hours, by its place, or by the letters of this host's own.
func zonesOf(text string, here *time.Location) (zone, error) {
	switch upper := strings.ToUpper(text); {
	case upper == "Z", upper == "UTC", upper == "GMT":
		return zone{in: time.UTC}, nil
	case text[0] == '+', text[0] == '-':
		digits := strings.Replace(text[1:], ":", "", 1) + "00"
		hours, _ := strconv.Atoi(digits[:2])
		minutes, _ := strconv.Atoi(digits[2:4])
		if hours > 15 || minutes > 59 {
			return zone{}, cluster.Refusal(cluster.CodeBadRequest, "%s is no zone: these are from -12 to +14", text)
		}
		seconds := (hours*60 + minutes) * 60
		if text[0] == '-' {
			seconds = -seconds
		}
		return zone{in: time.FixedZone(text, seconds)}, nil
	case strings.Contains(text, "/"):
		in, err := time.LoadLocation(text)
		if err != nil {
			return zone{}, cluster.Refusal(cluster.CodeBadRequest, "this host does not know the zone %s: write it in hours, as +01", text)
		}
		return zone{in: in}, nil
	default:
		return zone{in: here, name: upper}, nil
	}
}

// instants are the moments at which the clocks of a zone show a time: two when they are
// put back, none when they are put forward.
func (z zone) instants(wall time.Time) (out []time.Time) {
	for _, near := range []time.Duration{-24 * time.Hour, 24 * time.Hour} {
		_, offset := wall.Add(near).In(z.in).Zone()
		at := wall.Add(-time.Duration(offset) * time.Second).In(z.in)
		name, is := at.Zone()
		if is == offset && (z.name == "" || name == z.name) && !slices.ContainsFunc(out, at.Equal) {
			out = append(out, at)
		}
	}
	return out
}

// kept is what a repository has of the past.
type kept struct {
	backups []pgbackrest.Backup // the oldest first
	gaps    []pgbackrest.Gap
}

// until leaves out the backups that were not whole at a time, if there is an older one;
// zero: none.
func (k kept) until(at time.Time) kept {
	if at.IsZero() {
		return k
	}
	whole := slices.DeleteFunc(slices.Clone(k.backups), func(b pgbackrest.Backup) bool { return at.Before(whole(b)) })
	if len(whole) > 0 {
		k.backups = whole
	}
	return k
}

func errNoBackup() error {
	return cluster.Refusal(cluster.CodeConflict, "there is no backup yet: make one with pgha backup now")
}

// missingWAL is the refusal of a target that lies behind a gap in the archive.
type missingWAL struct {
	error
	first pgbackrest.Segment
}

func (m missingWAL) Unwrap() error { return m.error }

// decideBegin returns the backups that reach a target, the newest first. A restore point may lie after any of them.
// pgBackRest does not report missing WAL and PostgreSQL would just end its recovery there, so a gap is refused here.
func decideBegin(t target, k kept) ([]pgbackrest.Backup, error) {
	if len(k.backups) == 0 {
		return nil, errNoBackup()
	}
	usable := slices.Clone(k.backups)
	slices.Reverse(usable)
	if !t.at.IsZero() {
		usable = slices.DeleteFunc(usable, func(b pgbackrest.Backup) bool { return t.at.Before(whole(b)) })
		if len(usable) == 0 {
			return nil, cluster.Refusal(cluster.CodeBadRequest, "the oldest time is %s: before it there is no backup", told(whole(k.backups[0])))
		}
	}
	if t.point != "" {
		return usable, nil
	}
	for _, g := range k.gaps {
		if inTheWay(g, usable[0], t) {
			return nil, missingWAL{missing(g, k.backups), g.First}
		}
		usable = slices.DeleteFunc(usable, func(b pgbackrest.Backup) bool { return inTheWay(g, b, t) })
	}
	return usable, nil
}

// whole is the first time that one can go back to with a backup. Its end is known in whole
// seconds, and may have been late in the last one.
func whole(b pgbackrest.Backup) time.Time { return b.Stop.Add(time.Second) }

// inTheWay says whether missing WAL lies between a backup and a target.
func inTheWay(g pgbackrest.Gap, begin pgbackrest.Backup, t target) bool {
	if before(g.Last, begin.From) {
		return false
	}
	// What was stored before the gap holds what was committed until then.
	return t.at.IsZero() || g.After.IsZero() || !t.at.Before(g.After)
}

// before compares places in the WAL, on whichever timelines.
func before(a, b pgbackrest.Segment) bool {
	return a.Log < b.Log || a.Log == b.Log && a.File < b.File
}

// missing tells of a gap, and which times there are around it.
func missing(g pgbackrest.Gap, backups []pgbackrest.Backup) error {
	text := "WAL is missing"
	if !g.After.IsZero() {
		text += " from " + told(g.After)
	}
	if !g.Before.IsZero() {
		text += " to " + told(g.Before)
	}
	i := slices.IndexFunc(backups, func(b pgbackrest.Backup) bool { return before(g.Last, b.From) })
	switch {
	case g.After.IsZero() && i >= 0:
		text += fmt.Sprintf(": choose a time from %s on", told(whole(backups[i])))
	case g.After.IsZero():
		text += ": make a full backup with pgha backup now --full"
	case i >= 0:
		text += fmt.Sprintf(": choose a time before it, or from %s on", told(whole(backups[i])))
	default:
		text += ": choose a time before it"
	}
	return cluster.Refusal(cluster.CodeConflict, "%s", text)
}

// refuseNotReached says what can be had where the WAL has ended before the target.
func refuseNotReached(t target, e notReached) error {
	switch {
	case t.point != "":
		return cluster.Refusal(cluster.CodeBadRequest, "there is no restore point %q in what is kept: see pgha backup list for how far that goes back", t.point)
	case e.newest.IsZero():
		return cluster.Refusal(cluster.CodeBadRequest, "nothing was committed between the backup and %s: for the newest state: --to latest", t)
	}
	// PostgreSQL stops at a time when it sees a commit after it.
	return cluster.Refusal(cluster.CodeBadRequest, "the newest time is %s; for the newest state: --to latest", told(e.newest.Add(-time.Microsecond)))
}

// decideRoom refuses a copy for which a disk has no room, and 15 % more: the living
// database is on it.
func decideRoom(free, size int64) error {
	if need := size + size/100*15; free < need {
		return cluster.Refusal(cluster.CodeConflict, "the copy takes %s with what has to stay free, and there are %s: make room on the disk of the database", bytes(need), bytes(free))
	}
	return nil
}

func bytes(n int64) string { return config.FormatBytes(uint64(max(n, 0))) }
