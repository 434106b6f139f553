package datacheck

import (
	"fmt"
	"slices"
)

// MaxFindings is the number of damaged files that are listed for one copy. A copy with so many may have more.
const MaxFindings = 100

// Fault is a kind of damage.
type Fault string

// Kinds of damage. pg_basebackup and pgBackRest notice only the first two.
const (
	InvalidPage  Fault = "invalid_page"
	Unreadable   Fault = "unreadable"
	MissingPages Fault = "missing_pages"
	MissingFile  Fault = "missing_file"

	InvalidFilenodeMap Fault = "invalid_filenode_map"
	LostCommits        Fault = "lost_commits"
	// ConflictingCommits is a finding of all copies, because nothing shows which of them is wrong.
	ConflictingCommits Fault = "conflicting_commits"
	// ForeignPages are in a database that was copied wrongly from its template.
	ForeignPages Fault = "foreign_pages"
)

// Finding is the first damage that was found in one file of one copy.
type Finding struct {
	Node  string `json:"node"`
	Fault Fault  `json:"fault"`
	Range
	// Horizon is set for missing pages: another copy had a page in the range that was last changed before this WAL position.
	Horizon uint64 `json:"horizon,omitempty"`
	// Transaction is set for a file in pg_xact: the last one that has committed on only some copies.
	Transaction uint32 `json:"transaction,omitempty"`
	Relation
}

// IsLoss reports whether a copy or a backup of the node would succeed, and have the same damage. That is so if something is missing.
func (f Finding) IsLoss() bool {
	return f.lacksPages() || f.IsInCommits() || f.Fault == InvalidFilenodeMap || f.Fault == ForeignPages
}

// SpreadsThroughWAL reports whether a primary with this damage writes WAL that destroys rows in an intact copy. It reuses missing
// pages, and removes the rows of transactions that it takes for aborted.
func (f Finding) SpreadsThroughWAL() bool {
	return f.IsLoss() && f.Kind != KindIndex && f.Fault != InvalidFilenodeMap
}

// IsInCommits reports whether the damage is in pg_xact. It may then hide or revive rows of any table.
func (f Finding) IsInCommits() bool { return f.Fault == LostCommits || f.Fault == ConflictingCommits }

func (f Finding) lacksPages() bool { return f.Fault == MissingPages || f.Fault == MissingFile }

// isPresentIn reports whether a copy has what the finding says is missing.
func (f Finding) isPresentIn(c Contents) bool {
	if f.Fault == MissingFile {
		return c.Size != noFile
	}
	return c.HasOldPage
}

// Subject names the damaged relation and its database, as far as they are known.
func (f Finding) Subject() string {
	subject := "the file " + f.File
	if f.Name != "" {
		subject = fmt.Sprintf("the %s %s", f.Kind, f.Name)
	}
	if f.Database != "" {
		subject += " in the database " + f.Database
	}
	return subject
}

// String names the relation and describes its damage.
func (f Finding) String() string {
	switch f.Fault {
	case InvalidPage:
		return fmt.Sprintf("%s: page %d of %s is invalid", f.Subject(), f.From, f.File)
	case MissingPages:
		return fmt.Sprintf("%s: pages of %s are missing or zeroed, starting with page %d", f.Subject(), f.File, f.From)
	case MissingFile:
		return fmt.Sprintf("%s: %s is missing or emptied", f.Subject(), f.File)
	case ForeignPages:
		return fmt.Sprintf("%s: %s has rows of another database, starting with page %d", f.Subject(), f.File, f.From)
	case InvalidFilenodeMap:
		return f.Subject() + ": its checksum is wrong"
	case LostCommits:
		return fmt.Sprintf("%s: commits are missing, such as that of transaction %d", f.Subject(), f.Transaction)
	case ConflictingCommits:
		return fmt.Sprintf("%s: the nodes disagree on the commit of transaction %d (pgha help verification)", f.Subject(), f.Transaction)
	}
	return fmt.Sprintf("%s: the disk cannot read %s", f.Subject(), f.File)
}

// Findings holds the findings of each copy, by its name.
type Findings map[string][]Finding

// Add keeps one finding for each file, up to [MaxFindings] for each copy.
func (f Findings) Add(found ...Finding) {
	for _, finding := range found {
		if f.wants(finding) {
			f[finding.Node] = append(f[finding.Node], finding)
		}
	}
}

func (f Findings) wants(finding Finding) bool {
	known := f[finding.Node]
	return len(known) < MaxFindings && !slices.ContainsFunc(known, func(other Finding) bool { return other.File == finding.File })
}
