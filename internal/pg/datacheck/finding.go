package datacheck

import (
	"fmt"
	"slices"
)

// MaxFindings is the number of damaged files that are listed for one copy. A copy with so many may have more.
const MaxFindings = 100

// Fault is a kind of damage.
type Fault string

// Kinds of damage. PostgreSQL, pg_basebackup and pgBackRest notice only the first two.
const (
	InvalidPage  Fault = "invalid_page"
	Unreadable   Fault = "unreadable"
	MissingPages Fault = "missing_pages"
	MissingFile  Fault = "missing_file"
)

// Finding is the first damage that was found in one file of one copy.
type Finding struct {
	Node  string `json:"node"`
	Fault Fault  `json:"fault"`
	Range
	// Horizon is set for missing pages: another copy had a page in the range that was last changed before this WAL position.
	Horizon uint64 `json:"horizon,omitempty"`
	Relation
}

// IsLoss reports whether something is missing. A copy or a backup of the node would succeed, and lack it too.
func (f Finding) IsLoss() bool { return f.Fault == MissingPages || f.Fault == MissingFile }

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
