package deps

import (
	"go/ast"
	"os"
	"path"
	"regexp"
	"strings"
	"testing"
	"unicode/utf8"
)

const (
	maxColumns = 140 // a tab counts as four
	// maxCodeColumns limits the code around strings on a longer line. Strings may stay whole, so that a search finds them.
	maxCodeColumns = 60
)

func columns(s string) int { return utf8.RuneCountInString(s) + 3*strings.Count(s, "\t") }

func TestLinesAreShort(t *testing.T) {
	for _, f := range moduleFiles(t) {
		text, err := os.ReadFile(path.Join(root, f.path))
		if err != nil {
			t.Fatal(err)
		}
		stringColumns := map[int]int{} // by line number
		for n := range ast.Preorder(f.ast) {
			if lit, ok := n.(*ast.BasicLit); ok {
				for i, part := range strings.Split(lit.Value, "\n") {
					stringColumns[fset.Position(lit.Pos()).Line+i] += columns(part)
				}
			}
		}
		for i, line := range strings.Split(string(text), "\n") {
			line, _, _ = strings.Cut(line, " //nolint:")
			unaligned := strings.Join(strings.Fields(line), " ")
			if columns(line) > maxColumns && columns(unaligned)-stringColumns[i+1] > maxCodeColumns {
				t.Errorf("%s:%d has %d columns, at most %d are allowed", f.path, i+1, columns(line), maxColumns)
			}
		}
	}
}

var vagueWord = regexp.MustCompile(`(?i)\b(whoever|somebody|nobody|everybody|anybody|anew|mend(s|ed)?)\b`)

func TestCommentsNameTheirSubject(t *testing.T) {
	for _, f := range moduleFiles(t) {
		for _, group := range f.ast.Comments {
			if word := vagueWord.FindString(group.Text()); word != "" {
				t.Errorf("%s: replace %q with the noun or the standard term", position(group), word)
			}
		}
	}
}
