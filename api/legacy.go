package api

import (
	"regexp"
	"slices"
	"strings"
)

// Older versions send sentences without conditions. Only this file may parse such sentences.

// legacyPhrases classifies the sentences that doctor shows under a check of their own.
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
