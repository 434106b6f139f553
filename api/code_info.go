package api

import (
	"cmp"
	"slices"
	"strings"
)

// CodeInfo is the row of a condition code. Status, doctor, the notifications, the general alerts and the manual derive from it.
type CodeInfo struct {
	Code          Code
	Severity      Severity // the default
	OtherSeverity Severity // set if the code has a second threshold
	Meaning       string   // in Markdown, as in docs/reference/conditions.md
	Label, Title  string   // set if they differ from the defaults of [Code.Label] and [Code.Title]
	Class         Class
	Check         string // doctor's check for this code; without one, the check "problems" or "status" shows it
	// Alerts report the condition, or an outage that includes it. The general alerts leave it to them.
	Alerts []string
}

// Class tells notifications and alerts when to report a code. Most codes have none.
type Class string

// Classes of codes.
const (
	ClassOutage     Class = "outage"     // clients cannot write; all causes of one outage are one problem
	ClassRedundancy Class = "redundancy" // expected during planned work on any node
	ClassRestart    Class = "restart"    // expected while its own node is stopped, restarted, restored or upgraded
	// ClassApplication marks findings, which concern the application and not redundancy. No decision of pgha depends on them.
	ClassApplication Class = "application"
)

// Codes returns the rows of all condition codes, in the order of the manual.
func Codes() []CodeInfo {
	return slices.Concat(clusterCodes, nodeCodes, applicationCodes, componentCodes)
}

var infoByCode = func() map[Code]CodeInfo {
	byCode := map[Code]CodeInfo{}
	for _, info := range Codes() {
		byCode[info.Code] = info
	}
	return byCode
}()

// Info returns the code's row. It is empty for an unknown code, as from a newer version.
func (c Code) Info() CodeInfo { return infoByCode[c] }

// Severity returns the default severity of the code. Rules with several thresholds override it.
func (c Code) Severity() Severity { return cmp.Or(c.Info().Severity, SeverityWarning) }

// Title returns the name with which a component's messages begin. Unlike a label, it may change between versions.
func (c Code) Title() string { return cmp.Or(c.Info().Title, c.Label()) }

// Label identifies a component's problem. Labels cross versions: an upgrade stores those of
// the active problems, and is rolled back if the new version has a problem with another label.
func (c Code) Label() string { return cmp.Or(c.Info().Label, strings.ReplaceAll(string(c), "_", " ")) }

// LabelTitle returns the title for a label. Any other text is returned unchanged.
func LabelTitle(label string) string {
	for code := range infoByCode {
		if code.Label() == label {
			return code.Title()
		}
	}
	return label
}

func note(c Code, meaning string) CodeInfo {
	return CodeInfo{Code: c, Severity: SeverityNote, Meaning: meaning}
}

func warning(c Code, meaning string) CodeInfo {
	return CodeInfo{Code: c, Severity: SeverityWarning, Meaning: meaning}
}

func finding(c Code, meaning string) CodeInfo {
	return CodeInfo{Code: c, Severity: SeverityWarning, Meaning: meaning, Class: ClassApplication}
}

func critical(c Code, meaning string) CodeInfo {
	return CodeInfo{Code: c, Severity: SeverityCritical, Meaning: meaning}
}

func (c CodeInfo) or(s Severity) CodeInfo          { c.OtherSeverity = s; return c }
func (c CodeInfo) label(label string) CodeInfo     { c.Label = label; return c }
func (c CodeInfo) title(title string) CodeInfo     { c.Title = title; return c }
func (c CodeInfo) outage() CodeInfo                { c.Class = ClassOutage; return c }
func (c CodeInfo) redundancy() CodeInfo            { c.Class = ClassRedundancy; return c }
func (c CodeInfo) restart() CodeInfo               { c.Class = ClassRestart; return c }
func (c CodeInfo) application() CodeInfo           { c.Class = ClassApplication; return c }
func (c CodeInfo) check(id string) CodeInfo        { c.Check = id; return c }
func (c CodeInfo) alerts(names ...string) CodeInfo { c.Alerts = names; return c }
