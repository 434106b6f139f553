package patroni

import (
	"slices"
	"strings"
)

// safeguard is a parameter on which it rests that acknowledged commits are kept.
type safeguard struct {
	name, safe string
	// harm is what another value does.
	harm string
	// commits says that acknowledged commits may be lost by it, and not only what is
	// damaged already.
	commits bool
}

// safeguards are set on every node, so that no value of an adopted configuration
// counts. Only synchronous_commit has other values that are safe.
var safeguards = []safeguard{
	{"synchronous_commit", "on", "commits are acknowledged before a second node has them, and lost with the primary", true},
	{"fsync", "on", "a power cut loses acknowledged commits and damages the data", true},
	{"full_page_writes", "on", "a power cut damages the data", true},
	{"data_sync_retry", "off", "a write that the disk has refused is taken for done, and acknowledged commits are lost", true},
	{"zero_damaged_pages", "off", "damaged pages are emptied, and their rows are lost", false},
	{"ignore_invalid_pages", "off", "a recovery leaves out what it does not find, and rows are lost", false},
	{"ignore_checksum_failure", "off", "damaged pages are read as if they were whole, and copied", false},
}

func safetyParameters() map[string]any {
	out := map[string]any{}
	for _, s := range safeguards {
		out[s.name] = s.safe
	}
	return out
}

// Safeguards names the parameters on which it rests that acknowledged commits are
// kept.
func Safeguards() []string {
	var out []string
	for _, s := range safeguards {
		out = append(out, s.name)
	}
	return out
}

// Harm says what a value of a parameter does to the data; "" if nothing, as for all
// parameters that are no safeguards. commits tells whether acknowledged commits may
// be lost by it. In async mode a commit has to be on the primary's disk alone.
func Harm(name, value string, async bool) (harm string, commits bool) {
	i := slices.IndexFunc(safeguards, func(s safeguard) bool { return strings.EqualFold(s.name, name) })
	if i < 0 {
		return "", false
	}
	s := safeguards[i]
	switch {
	case s.name != "synchronous_commit":
		if boolean(value) == s.safe {
			return "", false
		}
	case !async:
		if v := boolean(value); v == "on" || v == "remote_apply" {
			return "", false
		}
	case boolean(value) != "off":
		return "", false
	default:
		return "commits are acknowledged before they are on the primary's disk, and lost when it crashes", true
	}
	return s.harm, s.commits
}

// IsOn reports whether PostgreSQL reads a value as the Boolean true.
func IsOn(value string) bool { return boolean(value) == "on" }

// boolean writes a value as SHOW does: a role's setting is kept as it was typed.
func boolean(value string) string {
	v := strings.ToLower(strings.TrimSpace(value))
	switch {
	case v == "1" || v == "on" || v != "" && (strings.HasPrefix("true", v) || strings.HasPrefix("yes", v)):
		return "on"
	case v == "0" || v == "of" || v == "off" || v != "" && (strings.HasPrefix("false", v) || strings.HasPrefix("no", v)):
		return "off"
	}
	return v
}

// TakenBack says whether pgha takes a value back that ALTER SYSTEM has given to a
// parameter. It does so where failover, replication or logins would end with it, and
// with them the way to mend it by hand; of others it tells.
func TakenBack(name string) bool {
	if patroniTakesBack(name) {
		return false
	}
	switch strings.ToLower(name) {
	case "ssl_ciphers", "ssl_min_protocol_version": // old clients may need them
		return false
	}
	switch reason, _ := Owned(name); reason {
	case ownsAddress, ownsTLS, ownsFiles, ownsFailover, ownsHBA:
		return true
	}
	return false
}

// Overridden says whether ALTER SYSTEM must not set a parameter, and what rests on
// it.
func Overridden(name string) (why string, is bool) {
	if patroniTakesBack(name) {
		return "", false
	}
	return Owned(name)
}

// patroniTakesBack says whether a parameter is of a recovery: Patroni takes those out
// of postgresql.auto.conf itself.
func patroniTakesBack(name string) bool {
	switch name = strings.ToLower(name); name {
	case "primary_conninfo", "primary_slot_name", "promote_trigger_file", "restore_command", "archive_cleanup_command":
		return true
	}
	return strings.HasPrefix(name, "recovery_")
}

// AutoConf is the file in the data directory that ALTER SYSTEM writes.
const AutoConf = "postgresql.auto.conf"

// WithoutTakenBack returns a postgresql.auto.conf without the lines that set what
// pgha takes back, and the names of what they set.
func WithoutTakenBack(conf string) (kept string, names []string) {
	var out strings.Builder
	for line := range strings.Lines(conf) {
		name := strings.ToLower(strings.TrimSpace(line))
		if i := strings.IndexAny(name, " \t="); i >= 0 {
			name = name[:i]
		}
		if !TakenBack(name) {
			out.WriteString(line)
		} else if !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	return out.String(), names
}
