package deps

import (
	"go/ast"
	"io/fs"
	"os"
	"regexp"
	"strings"
	"testing"
)

// walFormat matches text that formats or scans a WAL position, the name of a segment or the name of a history file. It does not match
// the patterns that find such names in SQL, in a shell command or in another program's output.
var walFormat = regexp.MustCompile(strings.Join([]string{
	`%\d*[Xx]/%\d*[Xx]`, // a position
	`%0?8X%0?(8|16)X`,   // a segment
	`%\w+\.history\b`,   // a history file
	`^\*?\.history$`,    // its suffix, to be appended or compared
}, "|"))

func TestOnlyOnePackageFormatsWALNames(t *testing.T) {
	const owner = "internal/base/wal"
	for _, f := range moduleFiles(t) {
		if f.isTest() || f.dir() == owner { // tests spell the names out, as an independent check
			continue
		}
		for n := range ast.Preorder(f.ast) {
			if found := walFormat.FindString(stringValue(n)); found != "" {
				t.Errorf("%s: %s: use %s", position(n), found, owner)
			}
		}
	}
}

func TestOnlyOneLauncherModuleFormatsWALNames(t *testing.T) {
	const owner = "assets/launcher/pgha_wal.py"
	tree := os.DirFS(root)
	modules, err := fs.Glob(tree, "assets/launcher/*.py")
	if err != nil || len(modules) == 0 {
		t.Fatalf("found no modules of the launcher: %v", err)
	}
	for _, module := range modules {
		text, err := fs.ReadFile(tree, module)
		if err != nil {
			t.Fatal(err)
		}
		if found := walFormat.Find(text); found != nil && module != owner {
			t.Errorf("%s: %s: use %s", module, found, owner)
		}
	}
}

func TestWALFormatsAreDetected(t *testing.T) {
	for text, want := range map[string]bool{
		"lsn:%X/%X@%d":            true,
		"%X/%08X":                 true,
		"%08X%08X%08X":            true,
		"%8X%8X%8X":               true,
		"%08X%016X":               true,
		"%s/%08X.history":         true,
		".history":                true,
		"*.history":               true,
		`\U%08X`:                  false,
		"%d/%d":                   false,
		"case %f in *.history) x": false,
	} {
		if got := walFormat.MatchString(text); got != want {
			t.Errorf("%q is detected: %t, want %t", text, got, want)
		}
	}
}
