package api

import (
	"cmp"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"pgha/internal/base/reasons"
	"pgha/internal/model/cluster"
)

// Versions up to 0.6.0 put some facts only into sentences. This file translates those sentences into the fields that later versions
// send. No other file may read pgha's own sentences, which tests/checks/deps enforces. The phrases here are those of the releases:
// they do not follow when a message is reworded.
//
// During an upgrade, the older nodes look for the same phrases in this version's messages. An older node acts on the phrases in
// legacyReasons and on the shortage of WAL, so tests keep those in the messages. Without the others, it only gives less precise advice
// or repeats a warning.

// legacyReasons has the phrase by which each reason is recognized in the message of an error or a condition.
var legacyReasons = []struct {
	phrase string
	reason reasons.Reason
}{
	{"the daemon on this node is stopping", reasons.DaemonStopping},
	{"does not know the task", reasons.UnknownTask},
	{`unknown field "dry_run"`, reasons.NoDryRun},
	{"apt would replace files of the running primary", reasons.PrimaryInUse},
	{"apt cannot update its lists", reasons.AptListsUnavailable},
	{"the last copy from the primary failed", reasons.CopyFailed},
}

// LegacyReason returns the reason of a message that arrived without one, or "".
func LegacyReason(message string) reasons.Reason {
	for _, known := range legacyReasons {
		if strings.Contains(message, known.phrase) {
			return known.reason
		}
	}
	return ""
}

// withLegacyReason completes an error that another daemon has sent, and returns it.
func withLegacyReason(e *cluster.Error) *cluster.Error {
	e.Reason = cmp.Or(e.Reason, LegacyReason(e.Message))
	return e
}

// legacyInvolves is [Condition.Involves] for a condition without the field Involved.
func (c Condition) legacyInvolves(name string) bool {
	switch c.Code {
	case CodeDiskLow:
		return strings.Contains(c.Message, " "+name+" ")
	case CodeReplicationSlots:
		return strings.Contains(c.Message, name+" may run out of WAL")
	case CodeLockQueue, CodeVacuumHeldBack:
		if gid, isPrepared := strings.CutPrefix(name, PreparedHolder("")); isPrepared {
			return strings.Contains(c.Message, "prepared transaction "+strconv.Quote(gid))
		}
		return strings.Contains(c.Message, name+" ")
	}
	return false
}

const (
	// remedySeparator precedes the remedy in the text of an emergency. Without it, an older node advises [RemedyFullDisk].
	remedySeparator = "; to do: "
	// legacyForgedSettings is the only released emergency that has no separator and is not caused by a full disk. Its remedy follows.
	legacyForgedSettings = "undid a change of the settings that no data node made"
)

// WithRemedy sets the remedy of an emergency. It also appends it to the text, where pgha events shows it and older nodes find it.
func (e Event) WithRemedy(remedy string) Event {
	e.Remedy = OneLine(remedy)
	e.Text += remedySeparator + e.Remedy
	return e
}

// SplitRemedy returns what happened in an emergency of any version, and what to do about it.
func (e Event) SplitRemedy() (what, remedy string) {
	if e.Remedy != "" {
		return strings.TrimSuffix(e.Text, remedySeparator+e.Remedy), e.Remedy
	}
	if what, remedy, found := strings.Cut(e.Text, remedySeparator); found {
		return what, remedy
	}
	if remedy, found := strings.CutPrefix(e.Text, legacyForgedSettings+": "); found {
		return legacyForgedSettings, remedy
	}
	return e.Text, RemedyFullDisk
}

var legacyDeniedPath = regexp.MustCompile(`the user postgres is not permitted to [^']*'(/[^']*)'`)

// FindDeniedPath returns the DeniedPath of a result from any version, or "".
func (s StoreLook) FindDeniedPath() string {
	if match := legacyDeniedPath.FindStringSubmatch(s.Problem); s.DeniedPath == "" && match != nil {
		return match[1]
	}
	return s.DeniedPath
}

// legacyPhrases classifies the lines of versions that send no conditions, if doctor shows them under a check of their own.
var legacyPhrases = []struct {
	phrase string
	code   Code
}{
	{PartEtcdData + ": ", CodeEtcdData},
	{": stop that program", CodePortTaken},
	{"ALTER SYSTEM had set ", CodeSettingReverted},
	{"automatic failover is paused", CodeFailoverPaused},
	{" is in maintenance since ", CodeMaintenance},
	{"that is no node of this cluster", CodeEtcdOrphanMember},
	{"different versions of pgha run", CodeMixedVersions},
	{"add a second data node", CodeSingleDataNode},
	{"automatic failover is off", CodeNoWitness},
	{"the new members become voters", CodeVotersPending},
	{"the loss of either half", CodeEvenVoters},
	{"the CA ends on ", CodeCAExpiring},
}

// legacyBackupLine matches the sentences whose conditions are derived from Status.Backups instead.
var legacyBackupLine = regexp.MustCompile("keep the recovery key away|a disk with backups was nearly full|WAL that cannot be stored|" +
	"WAL is missing in the store|no backup was made for|restored for a check|the backups may be of no use")

// parseLegacyLine prefers a known condition, made from the sender's structured fields, that renders as the line.
func parseLegacyLine(line string, known Conditions) Condition {
	reworded := strings.Replace(line, " of ", " for ", 1) // the scope of an unsafe setting
	if i := slices.IndexFunc(known, func(c Condition) bool { return c.String() == line || c.String() == reworded }); i >= 0 {
		return known[i]
	}
	for _, p := range legacyPhrases {
		if end := strings.LastIndex(line, ": "); end >= 0 && strings.Contains(line, p.phrase) {
			return p.code.New(line[:end], line[end+2:])
		}
	}
	return CodeUnclassified.New(line, "")
}

// ActiveConditions returns the conditions of a report from any version.
func (r Report) ActiveConditions() (out Conditions) {
	if r.Conditions != nil {
		return r.Conditions
	}
	known := r.Postgres.Evidence.UnsafeSettings()
	for _, l := range r.Lacks {
		known = append(known, l.Condition())
	}
	for _, line := range r.Problems {
		c := parseLegacyLine(line, known).On(r.Name)
		out = append(out, c.CriticalIf(c.Code == CodeEtcdData && r.Etcd.Differs))
	}
	return out
}

// ActiveConditions returns the conditions of a status from any version.
func (s Status) ActiveConditions() Conditions {
	if s.Conditions != nil {
		return s.Conditions
	}
	out := append(s.Backups.Conditions(s.At), s.Backups.KeyConditions()...)
	hasBackupConditions := len(out) > 0
	if s.Health != Healthy {
		out = append(out, CodeUnclassified.New(s.Verdict, "").CriticalIf(s.Health == NoLeader))
	}
	for _, line := range s.ToDo {
		if hasBackupConditions && legacyBackupLine.MatchString(line) {
			continue
		}
		c := parseLegacyLine(line, out)
		if s.Health == Healthy {
			c.Severity = SeverityNote
		}
		out = append(out, c)
	}
	return out.Merged()
}
