package target

import (
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/ops/restore/message"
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

// String returns the form that [Parse] accepts.
func (t Target) String() string {
	switch {
	case t.Point != "":
		return PointPrefix + t.Point
	case t.Position.IsSet():
		return t.Position.String()
	case t.At.IsZero():
		return LatestKeyword
	case t.At.Nanosecond() != 0:
		return t.At.UTC().Format("2006-01-02 15:04:05.999999-07")
	}
	return message.Time(t.At)
}

// LatestKeyword is the text of the latest state, and PointPrefix precedes the name of a restore point.
const (
	LatestKeyword = "latest"
	PointPrefix   = "point:"
)

const (
	maxPointNameLen = 63                         // PostgreSQL's limit, in bytes
	maxAgo          = 100 * 365 * 24 * time.Hour // a time.Duration overflows at 292 years
)

var (
	agoRE  = regexp.MustCompile(`(?i)^(\d{1,6}) ?(s|sec|seconds?|m|min|minutes?|h|hours?|d|days?) ago$`)
	timeRE = regexp.MustCompile(`(?i)^(?:(\d{4}-\d\d-\d\d|today|yesterday)(?: +|T))?(\d{1,2}:\d\d(?::\d\d(?:[.,]\d{1,9})?)?) ?(Z|[+-]\d\d(?::?\d\d)?|[A-Z]{2,5}|[A-Z_]+/[A-Z0-9_+/-]+)?$`)
	dateRE = regexp.MustCompile(`^\d{4}-\d\d-\d\d$`)
)

// RequestTime returns the reference for relative times: at, or the current time if at is zero.
func RequestTime(at time.Time) time.Time {
	if at.IsZero() {
		return time.Now()
	}
	return at
}

// ParseRequest parses the target of an operation, by the majority's clock if this node's is wrong. It refuses a position while a node
// runs a version that may not know positions.
func ParseRequest(n *node.Node, text string, asked time.Time) (Target, error) {
	t, err := Parse(text, n.Clock().Correct(RequestTime(asked)), time.Local)
	if err == nil && t.Position.IsSet() {
		err = node.RequireOneVersion(n.World().Members)
	}
	return t, err
}

// Parse parses an operator's target. It refuses ambiguous times, including a time without a zone, because the operator's
// zone may differ from the host's.
func Parse(text string, now time.Time, local *time.Location) (Target, error) {
	text = strings.TrimSpace(text)
	if strings.EqualFold(text, LatestKeyword) {
		return Latest(), nil
	}
	if point, ok := strings.CutPrefix(text, PointPrefix); ok {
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
	return parseTime(text, now, local)
}

// parseTime parses a time of day with a zone and an optional day. It refuses a time after now.
func parseTime(text string, now time.Time, local *time.Location) (Target, error) {
	var dayText, clockText, zoneText string
	m := timeRE.FindStringSubmatch(text)
	if m != nil {
		dayText, clockText, zoneText = m[1], m[2], m[3]
	}
	switch {
	case dateRE.MatchString(text):
		return refuse("%s has no time of day: use a form such as \"%s 14:02:59+00\"", text, text)
	case m == nil, strings.EqualFold(zoneText, "am"), strings.EqualFold(zoneText, "pm"):
		return refuse("%q is not a time: use a form such as \"%s\", 14:02+01, \"10 min ago\", latest or point:NAME", text, message.Time(now))
	case zoneText == "":
		offset := now.In(local).Format("-07:00")
		if offset == "+00:00" {
			return refuse("%s is ambiguous: add a zone, such as \"%s+00\" for UTC, this host's time zone", text, text)
		}
		return refuse("%s is ambiguous: add a zone, such as \"%s%s\" for this host's time zone, or \"%s+00\" for UTC",
			text, text, strings.TrimSuffix(offset, ":00"), text)
	}
	tz, err := parseZone(zoneText, local)
	if err != nil {
		return Target{}, err
	}
	day, clock := strings.ToLower(dayText), strings.Replace(clockText, ",", ".", 1)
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
		if dayText == "" {
			return refuse("%s is in the future: it is %s. For another day add its date", text, message.Time(now))
		}
		return refuse("%s is in the future: it is %s by this host's clock", text, message.Time(now))
	}
	return Target{At: all[0].UTC()}, nil
}

func refuse(format string, args ...any) (Target, error) {
	return Target{}, cluster.Errorf(cluster.CodeBadRequest, format, args...)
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
		matchesAbbrev := z.abbrev == "" || name == z.abbrev
		if actualOffset == offset && matchesAbbrev && !slices.ContainsFunc(out, at.Equal) {
			out = append(out, at)
		}
	}
	return out
}
