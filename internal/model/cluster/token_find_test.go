package cluster

import (
	"strings"
	"testing"
)

func TestFindToken(t *testing.T) {
	tok := sampleToken()
	text := must[string](t)(tok.encode())
	other := sampleToken()
	other.ID = "fedcba9876543210"
	two := text + "\n" + must[string](t)(other.encode())
	var folded strings.Builder
	for i, r := range text {
		if i > 0 && i%64 == 0 {
			folded.WriteString("\n")
		}
		folded.WriteRune(r)
	}
	for name, in := range map[string]string{
		"alone": text, "with a line's end": text + "\n", "in quotes": `"` + text + `"`,
		"as it was printed":        "pgha join " + text + "\n\nIt can be used until 2027-01-01 10:00. Its id is 0123456789abcdef.\n",
		"in JSON":                  `{"id":"0123456789abcdef","token":"` + text + `"}`,
		"folded":                   folded.String(),
		"folded, in a quoted mail": "> " + strings.ReplaceAll(folded.String(), "\n", "\r\n> ") + "\r\n> ",
		"twice":                    text + "\n" + text,
	} {
		if got, err := FindToken(in); err != nil || got.ID != tok.ID || got.Secret != tok.Secret {
			t.Errorf("%s: %v", name, err)
		}
	}
	for name, c := range map[string]struct{ text, wantErr string }{
		"two": {two, "2 tokens"}, "none": {"see the wiki", "not a pgha token"}, "empty": {" \n", "empty"},
		"cut off": {text[:len(text)-5], "incomplete or mistyped"}, "of a later pgha": {"pgha2_abcd", "version 2"},
		"a book": {strings.Repeat("a ", 4*maxTokenLen), "too long"},
	} {
		if _, err := FindToken(c.text); err == nil || !strings.Contains(err.Error(), c.wantErr) {
			t.Errorf("%s: %v, want %q", name, err, c.wantErr)
		}
	}
}
