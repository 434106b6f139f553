package datacheck

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
)

// statusFileOf takes one letter for each transaction, starting at first.
func statusFileOf(node string, first uint32, letters string) statusFile {
	start := int(first % transactionsPerFile)
	f := statusFile{node: node, data: make([]byte, (start+len(letters)+3)/4)}
	for i, letter := range letters {
		f.data[(start+i)/4] |= byte(strings.IndexRune("-cas", letter)) << ((start + i) % 4 * 2)
	}
	return f
}

func TestDecideCommits(t *testing.T) {
	// The first transaction is frozen, and the next four have finished.
	for name, c := range map[string]struct{ files, want string }{
		"equal":                     {"ccac- ccac-", ""},
		"aborted by a crash":        {"cca-c cc-ac", ""},
		"frozen or running":         {"-ccccs cccccc", ""},
		"lost on the replica":       {"ccccc cc--c", "n2 lost_commits 3;"},
		"lost on the primary":       {"c-ccc ccccc", "n1 lost_commits 1;"},
		"lost on both":              {"c-ccc cccc-", "n1 lost_commits 1;n2 lost_commits 4;"},
		"lost on the majority":      {"c-ccc c-ccc ccccc", "n1 lost_commits 1;n2 lost_commits 1;"},
		"a short file":              {"ccccc c", "n2 lost_commits 4;"},
		"overwritten":               {"cscca cc-ac", "n1 lost_commits 1;"},
		"overwritten, another lost": {"csccc ccccc cc-cc", "n1 lost_commits 1;n3 lost_commits 2;"},
		"committed against aborted": {"caccc cc-cc", "n1 conflicting_commits 1;n2 conflicting_commits 1;"},
	} {
		for _, first := range []uint32{0, 1<<31 + 3, 1<<32 - 5} {
			var files []statusFile
			for i, letters := range strings.Fields(c.files) {
				files = append(files, statusFileOf(fmt.Sprint("n", i+1), first, letters))
			}
			var got string
			for _, f := range decideCommits(files, transactions{first + 1, first + 5}) {
				got += fmt.Sprintf("%s %s %d;", f.Node, f.Fault, f.Transaction-first)
			}
			if got != c.want {
				t.Errorf("%s, from %d: got %q, want %q", name, first, got, c.want)
			}
		}
	}
}

func TestTransactionsByFile(t *testing.T) {
	random := rand.New(rand.NewPCG(3, 4))
	for range 2000 {
		next := random.Uint32N(8*transactionsPerFile) - 4*transactionsPerFile
		all := transactions{next, next + random.Uint32N(5*transactionsPerFile)}
		for _, part := range all.byFile() {
			name := statusFileName(part.from)
			if part.from != next || name != statusFileName(part.to-1) || !statusFilePattern.MatchString(name) {
				t.Fatalf("%v has the part %v", all, part)
			}
			next = part.to
		}
		if next != all.to {
			t.Fatalf("the parts of %v end at %d", all, next)
		}
	}
}
