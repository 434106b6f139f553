package patroni

import (
	"slices"
	"strings"
)

// safeguard is a parameter on which the durability of acknowledged commits depends.
type safeguard struct {
	name, safe string
	// risk describes the effect of an unsafe value.
	risk string
	// losesCommits is set if an unsafe value can lose acknowledged commits, not just data that is already corrupt.
	losesCommits bool
}

// safeguards are set on every node to override an adopted configuration. Only synchronous_commit has more than one safe value.
var safeguards = []safeguard{
	{"synchronous_commit", "on", "commits are acknowledged before a second node has them, and are lost if the primary fails", true},
	{"fsync", "on", "a power cut loses acknowledged commits and corrupts the data", true},
	{"full_page_writes", "on", "a power cut corrupts the data", true},
	{"data_sync_retry", "off", "a failed disk write is treated as successful, and acknowledged commits are lost", true},
	{"zero_damaged_pages", "off", "damaged pages are zeroed, and their rows are lost", false},
	{"ignore_invalid_pages", "off", "recovery skips WAL records for invalid pages, and rows are lost", false},
	{"ignore_checksum_failure", "off", "damaged pages are read as if they were intact, and the corruption spreads", false},
}

func safetyParameters() map[string]any {
	out := map[string]any{}
	for _, s := range safeguards {
		out[s.name] = s.safe
	}
	return out
}

// Safeguards returns the parameters on which the durability of acknowledged commits depends.
func Safeguards() []string {
	var out []string
	for _, s := range safeguards {
		out = append(out, s.name)
	}
	return out
}

// DurabilityRisk describes how a setting endangers data, or returns "" if it is safe or not a safeguard. losesCommits reports
// whether acknowledged commits can be lost. In async mode a commit only has to reach the primary's disk.
func DurabilityRisk(name, value string, async bool) (risk string, losesCommits bool) {
	i := slices.IndexFunc(safeguards, func(s safeguard) bool { return strings.EqualFold(s.name, name) })
	if i < 0 {
		return "", false
	}
	s := safeguards[i]
	switch {
	case s.name != "synchronous_commit":
		if normalizeBool(value) == s.safe {
			return "", false
		}
	case !async:
		if v := normalizeBool(value); v == "on" || v == "remote_apply" {
			return "", false
		}
	case normalizeBool(value) != "off":
		return "", false
	default:
		return "commits are acknowledged before they are on the primary's disk, and lost when it crashes", true
	}
	return s.risk, s.losesCommits
}

// IsOn reports whether PostgreSQL reads a value as the Boolean true.
func IsOn(value string) bool { return normalizeBool(value) == "on" }

// normalizeBool formats a Boolean as SHOW does. Role settings are stored as they were typed.
func normalizeBool(value string) string {
	v := strings.ToLower(strings.TrimSpace(value))
	switch {
	case v == "1" || v == "on" || v != "" && (strings.HasPrefix("true", v) || strings.HasPrefix("yes", v)):
		return "on"
	case v == "0" || v == "of" || v == "off" || v != "" && (strings.HasPrefix("false", v) || strings.HasPrefix("no", v)):
		return "off"
	}
	return v
}

// IsAutoReverted reports whether pgha reverts an ALTER SYSTEM change of this parameter. It does so if the change could break
// failover, replication or logins, and thereby prevent a manual repair. Other changes are only reported.
func IsAutoReverted(name string) bool {
	if isRevertedByPatroni(name) {
		return false
	}
	switch strings.ToLower(name) {
	case "ssl_ciphers", "ssl_min_protocol_version": // old clients may need them
		return false
	}
	switch reason, _ := ReservedReason(name); reason {
	case reasonAddress, reasonTLS, reasonFiles, reasonFailover, reasonHBA:
		return true
	}
	return false
}

// AlterSystemRestriction reports whether ALTER SYSTEM must not set a parameter, and why.
func AlterSystemRestriction(name string) (reason string, forbidden bool) {
	if isRevertedByPatroni(name) {
		return "", false
	}
	return ReservedReason(name)
}

// isRevertedByPatroni reports whether name is a recovery parameter, which Patroni itself removes from postgresql.auto.conf.
func isRevertedByPatroni(name string) bool {
	switch name = strings.ToLower(name); name {
	case "primary_conninfo", "primary_slot_name", "promote_trigger_file", "restore_command", "archive_cleanup_command":
		return true
	}
	return strings.HasPrefix(name, "recovery_")
}

// AutoConf is the file in the data directory that ALTER SYSTEM writes.
const AutoConf = "postgresql.auto.conf"

// ParameterName returns the lowercase name that a line of postgresql.auto.conf sets, or "" for a comment or an empty line.
func ParameterName(line string) string {
	name := strings.ToLower(strings.TrimSpace(line))
	if i := strings.IndexAny(name, " \t='#"); i >= 0 {
		return name[:i]
	}
	return name
}

// StripAutoReverted returns the postgresql.auto.conf text conf without the parameters that pgha reverts, and the names of the
// removed parameters.
func StripAutoReverted(conf string) (stripped string, names []string) {
	var out strings.Builder
	for line := range strings.Lines(conf) {
		name := ParameterName(line)
		if !IsAutoReverted(name) {
			out.WriteString(line)
		} else if !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	return out.String(), names
}
