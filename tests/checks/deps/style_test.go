package deps

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"maps"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

// maxLines also applies to tests: a longer file has more than one subject.
const maxLines = 800

func TestFilesAreShort(t *testing.T) {
	for _, f := range moduleFiles(t) {
		if f.lines > maxLines {
			t.Errorf("%s has %d lines: split it by subject (at most %d)", f.path, f.lines, maxLines)
		}
	}
}

func TestPackagesAreDocumented(t *testing.T) {
	documented := map[string]bool{}
	for _, f := range moduleFiles(t) {
		documented[f.dir()] = documented[f.dir()] || f.ast.Doc != nil
	}
	for dir, ok := range documented {
		if !ok {
			t.Errorf("%s: no file has a package comment that says what the package is for", dir)
		}
	}
}

func TestExportedNamesAreDocumented(t *testing.T) {
	for _, f := range moduleFiles(t) {
		if strings.HasSuffix(f.path, "_test.go") {
			continue
		}
		for _, name := range undocumented(f.ast) {
			t.Errorf("%s: exported %s has no doc comment", position(name), name.Name)
		}
	}
}

// undocumented returns the exported names of a file that have no comment. One comment may cover a group of constants or variables.
func undocumented(file *ast.File) []*ast.Ident {
	var missing []*ast.Ident
	check := func(name *ast.Ident, docs ...*ast.CommentGroup) {
		for _, doc := range docs {
			if doc != nil {
				return
			}
		}
		if name.IsExported() {
			missing = append(missing, name)
		}
	}
	for _, decl := range file.Decls {
		switch d := decl.(type) {
		case *ast.FuncDecl:
			if d.Recv == nil || ast.IsExported(receiver(d)) {
				check(d.Name, d.Doc)
			}
		case *ast.GenDecl:
			for _, spec := range d.Specs {
				switch s := spec.(type) {
				case *ast.TypeSpec:
					check(s.Name, s.Doc, d.Doc)
				case *ast.ValueSpec:
					for _, name := range s.Names {
						check(name, s.Doc, s.Comment, d.Doc)
					}
				}
			}
		}
	}
	return missing
}

// receiver is the name of a method's type.
func receiver(d *ast.FuncDecl) string {
	expr := d.Recv.List[0].Type
	for {
		switch e := expr.(type) {
		case *ast.StarExpr:
			expr = e.X
		case *ast.IndexExpr:
			expr = e.X
		case *ast.IndexListExpr:
			expr = e.X
		case *ast.Ident:
			return e.Name
		default:
			return ""
		}
	}
}

// mayExit lists the non-test functions that may exit the process.
var mayExit = map[string]string{
	"cmd/pgha/main.go main":                 "it returns the command's exit status",
	"internal/lab/netlab/init.go RunIfInit": "in a host's first process there is no main to return to",
	"embedded/retry.go recoverIfStopping":   "what it has recovered from may be a fault",
	"packaging/sbom/main.go main":           "it returns the command's exit status",
	"tests/tools/scan/main.go main":         "it returns the command's exit status",
	"tests/tools/bench/main.go main":        "it returns the command's exit status",
	"tests/tools/system/main.go main":       "it returns the command's exit status",
	"tests/tools/packages/main.go main":     "it returns the command's exit status",
	"supervisor/confine/shim.go init":       "it becomes another program, and there is no main to return to",
	"tests/tools/runner/main.go main":       "it returns the exit status of go test",

	"tests/kit/clock/shifted/shifted_amd64.go init": "a test build with the wrong clock would falsify the test",
	"tests/kit/lab/clouddisk/server.go RunIfServer": "it is the main function of a disk's process",
	"tests/kit/wait/wait.go ExitWithoutLeaks":       "it ends a TestMain",
}

func TestNoPackageExitsProcess(t *testing.T) {
	for _, f := range moduleFiles(t) {
		if strings.HasSuffix(f.path, "_test.go") {
			continue
		}
		for _, decl := range f.ast.Decls {
			fn, ok := decl.(*ast.FuncDecl)
			if ok && mayExit[f.path+" "+fn.Name.Name] != "" {
				continue
			}
			ast.Inspect(decl, func(n ast.Node) bool {
				if call, ok := n.(*ast.CallExpr); ok && exitsProcess(callee(call)) {
					t.Errorf("%s: %s: return an error instead", position(call), callee(call))
				}
				return true
			})
		}
	}
}

func exitsProcess(callee string) bool {
	return callee == "panic" || callee == "os.Exit" || strings.HasPrefix(callee, "log.Fatal") || strings.HasPrefix(callee, "log.Panic")
}

// ownedIdioms may appear in the source only below the given paths, because private copies drift apart.
var ownedIdioms = []struct {
	pattern *regexp.Regexp
	remedy  string
	allowed map[string]string // reasons by path
}{
	{regexp.MustCompile(`^exec\.Command(Context)?$`), "use internal/base/run", map[string]string{
		"internal/base/run":         "the owner",
		"supervisor":                "it manages its children itself",
		"internal/lab":              "it starts hosts, and programs with the caller's environment",
		"tests":                     "the test kit",
		"cmd/pgha/config_edit.go":   "the editor needs the user's locale",
		"cmd/pgha/doctor_fix.go":    "a repair command talks to the user",
		"cmd/pgha/help_markdown.go": "the pager talks to the user",
	}},
	{regexp.MustCompile(`^os\.Environ$`), "use the environment of run.Command, which omits the host's settings", map[string]string{
		"internal/base/run":             "the owner",
		"supervisor":                    "its shim passes on the environment that it was given",
		"tests":                         "the test kit",
		"internal/ops/upgrade/image.go": "it starts pgha",
		"cmd/pgha/psql.go":              "the session is the user's",
		"cmd/pgha/watch.go":             "it reads the terminal's settings",
	}},
	{regexp.MustCompile(`(?i)\b(WHERE|AND|OR)\s+\(?(\w+\.)?datallowconn\b|datconnlimit\s*(=|<>|!=)\s*-2`),
		"use pgsession.Databases, Connectable or Invalid", map[string]string{
			"internal/base/pgsession": "the owner",
			"tests":                   "the test kit checks the product independently",
		}},
}

func TestIdiomsHaveOneOwner(t *testing.T) {
	for _, f := range moduleFiles(t) {
		for _, idiom := range ownedIdioms {
			isAllowed := func(path string) bool { return isWithin(f.path, path) }
			if strings.HasSuffix(f.path, "_test.go") || slices.ContainsFunc(slices.Collect(maps.Keys(idiom.allowed)), isAllowed) {
				continue
			}
			ast.Inspect(f.ast, func(n ast.Node) bool {
				text := ""
				switch n := n.(type) {
				case *ast.SelectorExpr:
					text = types.ExprString(n)
				case *ast.BasicLit:
					text = n.Value
				}
				if found := idiom.pattern.FindString(text); found != "" {
					t.Errorf("%s: %s: %s", position(n), found, idiom.remedy)
				}
				return true
			})
		}
	}
}

var skipCall = regexp.MustCompile(`^(t|tb|b|m)\.Skip`)

// TestTestsWaitForConditions rejects time.Sleep in tests, except in polling loops.
func TestTestsWaitForConditions(t *testing.T) {
	for _, f := range moduleFiles(t) {
		if !f.isTest() {
			continue
		}
		for _, call := range findSleeps(f.ast) {
			t.Errorf("%s: time.Sleep outside of a loop: wait for a condition, with a deadline", position(call))
		}
		ast.Inspect(f.ast, func(n ast.Node) bool {
			if call, ok := n.(*ast.CallExpr); ok && skipCall.MatchString(callee(call)) {
				t.Errorf("%s: %s: what a test needs is installed for it", position(call), callee(call))
			}
			return true
		})
	}
}

// findSleeps returns the time.Sleep calls in n outside loops and outside synctest, where no real time passes.
func findSleeps(n ast.Node) []*ast.CallExpr {
	var found []*ast.CallExpr
	ast.Inspect(n, func(m ast.Node) bool {
		switch m := m.(type) {
		case *ast.ForStmt, *ast.RangeStmt:
			return false
		case *ast.CallExpr:
			if callee(m) == "time.Sleep" {
				found = append(found, m)
			}
			return callee(m) != "synctest.Test"
		}
		return true
	})
	return found
}

// callee is the name that is called, with its package or variable if it has one.
func callee(call *ast.CallExpr) string {
	switch fn := call.Fun.(type) {
	case *ast.Ident:
		return fn.Name
	case *ast.SelectorExpr:
		if x, ok := fn.X.(*ast.Ident); ok {
			return x.Name + "." + fn.Sel.Name
		}
	}
	return ""
}

var todoMarker = regexp.MustCompile(`\b(TODO|FIXME|XXX|HACK)\b`)

func TestNoTodoComments(t *testing.T) {
	for _, f := range moduleFiles(t) {
		for _, group := range f.ast.Comments {
			if word := todoMarker.FindString(group.Text()); word != "" {
				t.Errorf("%s: %s: do it, or file it", position(group), word)
			}
		}
	}
}

// bannedTerms maps everyday paraphrases to the standard terms that the manual uses.
var bannedTerms = map[string]string{
	`anew`: "again", `[Mm]end(s|ed)?`: "fix", `roster`: "member list", `hand(s|ed|ing)? over`: "switch over",
	`order of text`: "collation", `takes writes`: "accepts writes", `[Ss]omebody|[Ww]hoever`: "a noun",
}

// Operators must be able to find a message's terms in the manual.
func TestMessagesUseManualTerms(t *testing.T) {
	for banned, preferred := range bannedTerms {
		word := regexp.MustCompile(`\b` + banned + `\b`)
		for _, f := range moduleFiles(t) {
			ast.Inspect(f.ast, func(n ast.Node) bool {
				// A string without spaces is an identifier on which scripts and other versions rely.
				if text, ok := n.(*ast.BasicLit); ok && strings.Contains(text.Value, " ") && word.MatchString(text.Value) {
					t.Errorf("%s: say %q, not %q", position(text), preferred, word.FindString(text.Value))
				}
				return !f.isTest()
			})
		}
	}
}

func TestRulesDetectViolations(t *testing.T) {
	const text = `package p

import "time"

// Documented is.
type Documented struct{}

func (d *Documented) Bare() {}

func (hidden) Method() {}

type Plain int

const (
	One = 1 // the first
	Two = 2
)

func wait() {
	time.Sleep(1)
	for { time.Sleep(2) }
	panic(1)
}
`
	file, err := parser.ParseFile(token.NewFileSet(), "p.go", text, parser.ParseComments)
	if err != nil {
		t.Fatal(err)
	}
	var names []string
	for _, name := range undocumented(file) {
		names = append(names, name.Name)
	}
	if diff := cmp.Diff([]string{"Bare", "Plain", "Two"}, names); diff != "" {
		t.Errorf("undocumented names (-want +got):\n%s", diff)
	}
	if got := len(findSleeps(file)); got != 1 {
		t.Errorf("%d sleeps outside of loops, want 1", got)
	}
	for name, want := range map[string]bool{"panic": true, "os.Exit": true, "log.Fatalf": true, "log.Print": false, "t.Fatal": false} {
		if exitsProcess(name) != want {
			t.Errorf("%s ends the process: %v, want %v", name, !want, want)
		}
	}
}
