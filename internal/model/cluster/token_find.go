package cluster

import (
	"errors"
	"regexp"
	"slices"
	"strings"
)

var (
	tokenRE  = regexp.MustCompile(`pgha[0-9]+_[a-z2-7]*`)
	foldedRE = regexp.MustCompile(`^["'\\>|\s]*[\r\n]["'\\>|\s]*([a-z2-7]+)`)
)

// FindToken reads the token that stands in a text: what a command has printed around it, JSON,
// quotes, and the ends of lines that a mail program has put into it do no harm.
func FindToken(text string) (Token, error) {
	if len(text) > 4*maxTokenText {
		return Token{}, refuse(CodeTokenMalformed, "this is too long for a token: give what pgha token create has printed")
	}
	var found []Token
	var why error
	for _, at := range tokenRE.FindAllStringIndex(text, -1) {
		word, rest := text[at[0]:at[1]], text[at[1]:]
		t, err := ParseToken(word)
		for errors.Is(err, ErrTokenMalformed) { // its checksum says when it is whole
			more := foldedRE.FindStringSubmatchIndex(rest)
			if more == nil {
				break
			}
			word, rest = word+rest[more[2]:more[3]], rest[more[1]:]
			t, err = ParseToken(word)
		}
		switch {
		case err != nil:
			why = err
		case !slices.ContainsFunc(found, func(f Token) bool { return f.ID == t.ID }):
			found = append(found, t)
		}
	}
	switch {
	case len(found) == 1:
		return found[0], nil
	case len(found) > 1:
		return Token{}, refuse(CodeTokenMalformed, "there are %d tokens in it: give the one that is for this host", len(found))
	case why != nil:
		return Token{}, why
	}
	return ParseToken(strings.TrimSpace(text))
}
