package prose

import (
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/charmbracelet/x/ansi"

	"pgha/api"
)

var finder = NewCommandFinder([]Command{{Name: "status"}, {Name: "reset"}, {Name: "join", RequiredArgs: 1}, {Name: "psql"}})

func TestWrap(t *testing.T) {
	for text, want := range map[string]string{
		"one two three four five six seven":           "-> one two three four five\n   six seven",
		"ask another node with pgha status first":     "-> ask another node with\n   pgha status first",
		"on n2: pgha status; if it lasts: pgha reset": "-> on n2:\n     pgha status\n   if it lasts:\n     pgha reset",
		"pgha reset": "-> run:\n     pgha reset",
		"on n1: pgha reset; pgha status, which waits":   "-> on n1:\n     pgha reset; pgha status\n   which waits",
		"ask there (pgha status)":                       "-> ask there:\n     pgha status",
		"pgha reset deletes nothing":                    "-> pgha reset deletes\n   nothing",
		"there: pgha reset && pgha join TOKEN; or wait": "-> there:\n     pgha reset && pgha join TOKEN\n   or wait",
		"end it: pgha psql -c 'SELECT 1; SELECT  2, 3'": "-> end it:\n     pgha psql -c 'SELECT 1; SELECT  2, 3'",
	} {
		if got := strings.Join(Wrap("-> ", finder.Split(text), 26), "\n"); got != want {
			t.Errorf("%q:\n%s\nwant:\n%s", text, got, want)
		}
	}
}

func TestWrapKeepsWords(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	for range 500 {
		var words []string
		for range random.IntN(40) {
			words = append(words, strings.Repeat([]string{"a", "é", "表"}[random.IntN(3)], 1+random.IntN(9)))
		}
		width := 20 + random.IntN(60)
		lines := Wrap("", finder.Split(strings.Join(words, " ")), width)
		isTooWide := slices.ContainsFunc(lines, func(line string) bool { return ansi.StringWidth(line) > width })
		if isTooWide || !slices.Equal(strings.Fields(strings.Join(lines, " ")), words) {
			t.Fatalf("%q in %d columns: %q", words, width, lines)
		}
	}
}

func TestSplitAdviceOffersOnlyDeclaredCommands(t *testing.T) {
	quoting := api.CodeMaintenance.New("n2 is in maintenance: pgha reset; ", "chown -R postgres /srv/a")
	quoting.Command = quoting.Remedy
	var offered []string
	for _, span := range finder.SplitAdvice(api.Status{Conditions: api.Conditions{quoting}}, quoting.String()) {
		if span.Command {
			offered = append(offered, span.Text)
		}
	}
	if !slices.Equal(offered, []string{quoting.Command}) {
		t.Errorf("the commands are %q", offered)
	}
}

func TestCommandsOfOtherProgramsStayWhole(t *testing.T) {
	for text, want := range map[string]string{
		"run: chown postgres: /a && chown -R postgres: /a/b": "run:\n  chown postgres: /a && chown -R postgres: /a/b",
		"it is read-only: mount it again with write access":  "it is read-only: mount it\nagain with write access",
		"apt cannot install the package at this time":        "apt cannot install the\npackage at this time",
	} {
		if got := strings.Join(Wrap("", finder.SplitEndingWith(text), 26), "\n"); got != want {
			t.Errorf("%q:\n%s\nwant:\n%s", text, got, want)
		}
	}
}
