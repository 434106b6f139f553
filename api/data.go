package api

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/pg/datacheck"
)

// RepairCommand repairs damaged data.
const RepairCommand = "pgha recover data"

// DataState is what the cluster knows about one node's copy of the data.
type DataState struct {
	// Verified is the start of the last verification, and Intact that of the last complete one without a finding.
	Verified time.Time `json:"verified,omitzero"`
	Intact   time.Time `json:"intact,omitzero"`
	// NoChecksums and NotCompared say what the last verification could not check.
	NoChecksums bool `json:"no_checksums,omitempty"`
	NotCompared bool `json:"not_compared,omitempty"`
	// BackupRead is the start of the last full backup that found all checksums correct. Skipped counts the verifications in a row
	// that relied on such a backup instead of reading the pages.
	BackupRead time.Time `json:"backup_read,omitzero"`
	Skipped    int       `json:"skipped,omitempty"`
	// Reported is damage that PostgreSQL or a backup has met. The next verification replaces it with Damage.
	Reported string              `json:"reported,omitempty"`
	Damage   []datacheck.Finding `json:"damage,omitempty"`
	// MayLackMore means that the node has lacked rows, and has not been compared with all other data nodes since.
	MayLackMore bool `json:"may_lack_more,omitempty"`
	// ChecksumFailures is PostgreSQL's count at the last verification.
	ChecksumFailures int64 `json:"checksum_failures,omitempty"`
}

// IsDamaged reports whether any damage is known.
func (d DataState) IsDamaged() bool { return d.Reported != "" || len(d.Damage) > 0 }

// NeedsCopy reports whether a node may have damage beyond indexes and maps, which can be rebuilt.
func (d DataState) NeedsCopy() bool {
	// PostgreSQL keeps the changed pages of a missing file even after its index is dropped, and every checkpoint fails on them.
	outlastsRebuild := func(f datacheck.Finding) bool {
		return f.Kind != datacheck.KindIndex && !f.IsInMap() || f.Fault == datacheck.MissingFile
	}
	return !d.IsFullyNamed() || slices.ContainsFunc(d.Damage, outlastsRebuild)
}

// IsFullyNamed reports whether the findings list all known damage.
func (d DataState) IsFullyNamed() bool {
	return d.Reported == "" && len(d.Damage) < datacheck.MaxFindings
}

// MayTaint reports whether a backup that ended at this time may have copied the node's damage without noticing it.
func (d DataState) MayTaint(ended time.Time) bool {
	isUnnoticed := func(f datacheck.Finding) bool { return !f.IsInMap() && (f.IsLoss() || d.NoChecksums) }
	isSilent := slices.ContainsFunc(d.Damage, isUnnoticed) || d.NoChecksums && d.Reported != ""
	return isSilent && ended.After(d.Intact)
}

// HasRepaired reports whether a verification has found the data intact since PostgreSQL counted this many checksum failures.
func (d DataState) HasRepaired(failures int64) bool {
	return !d.IsDamaged() && d.ChecksumFailures == failures
}

// DamageText names the first damaged relations.
func (d DataState) DamageText() string {
	const shown = 3
	if len(d.Damage) == 0 {
		return d.Reported
	}
	var subjects []string
	for _, f := range d.Damage {
		if !slices.Contains(subjects, f.Subject()) {
			subjects = append(subjects, f.Subject())
		}
	}
	if len(subjects) > shown {
		subjects = append(subjects[:shown], "others")
	}
	return Printable(AndList(subjects))
}

// Limits says what the last verification could not check.
func (d DataState) Limits() (limits []string) {
	if d.NoChecksums {
		limits = append(limits, "checksums are off, so changed rows cannot be found")
	}
	if d.NotCompared {
		limits = append(limits, "without a second copy, some missing pages cannot be found")
	}
	return limits
}

// Conditions returns the condition of a damaged node.
func (d DataState) Conditions(node string) Conditions {
	if !d.IsDamaged() {
		return nil
	}
	return Conditions{CodeDataDamaged.New("the data on "+node+" is damaged"+Paren(d.DamageText()), RepairCommand).On(node)}
}

// VerifiedText says when the data of each node was last verified.
func (s Status) VerifiedText() string {
	var nodes, limits []string
	for _, m := range s.Members {
		switch d := m.Data; {
		case m.Role != cluster.RoleData:
		case d.Verified.IsZero():
			nodes = append(nodes, m.Name+" not yet")
		case d.Skipped > 0:
			nodes = append(nodes, fmt.Sprintf("%s %s ago (checksums by a backup)", m.Name, Age(s.At.Sub(d.Verified))))
		default:
			nodes = append(nodes, fmt.Sprintf("%s %s ago", m.Name, Age(s.At.Sub(d.Verified))))
		}
		limits = append(limits, m.Data.Limits()...)
	}
	slices.Sort(limits)
	return strings.Join(slices.Insert(slices.Compact(limits), 0, strings.Join(nodes, ", ")), "; ")
}

// DataReport is the result of a verification.
type DataReport struct {
	Nodes []NodeData `json:"nodes"`
	// NotChecked lists what the verification has checked on no node.
	NotChecked []string `json:"not_checked,omitempty"`
}

// NodeData is one node's part of a [DataReport].
type NodeData struct {
	Node  string `json:"node"`
	Bytes int64  `json:"bytes"`
	// NotVerified is the reason why the node was left out. Its state is then an earlier one.
	NotVerified string `json:"not_verified,omitempty"`
	DataState
}

// Summary returns the node's result in one line.
func (n NodeData) Summary() string {
	result := "no damage in " + config.FormatBytes(uint64(n.Bytes))
	switch {
	case n.NotVerified != "" && n.IsDamaged():
		result = "DAMAGED, and not verified again: " + n.NotVerified
	case n.NotVerified != "":
		return Printable(n.Node + ": not verified: " + n.NotVerified)
	case len(n.Damage) >= datacheck.MaxFindings:
		result = fmt.Sprintf("DAMAGED in %d or more files: %s", len(n.Damage), n.DamageText())
	case n.IsDamaged():
		result = "DAMAGED: " + n.DamageText()
	}
	return Printable(n.Node + ": " + result + Paren(strings.Join(n.Limits(), "; ")))
}

// RepairRequest is the request of [OpRecoverData].
type RepairRequest struct {
	// Discard deletes a damaged copy instead of moving it aside.
	Discard bool `json:"discard,omitempty"`
}

// Repair lists the steps that repair damaged data, in their order. It is empty if nothing is damaged.
type Repair struct {
	Reindex    []datacheck.Finding `json:"reindex,omitempty"`
	Maps       []datacheck.Finding `json:"maps,omitempty"`       // free space and visibility maps
	Switchover string              `json:"switchover,omitempty"` // the new primary
	Copy       []string            `json:"copy,omitempty"`       // the nodes that copy the primary
}
