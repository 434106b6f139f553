package cluster

import (
	"errors"
	"regexp"
	"slices"
	"strings"
)

var (
	tokenRE        = regexp.MustCompile(`pgha[0-9]+_[a-z2-7]*`)
	continuationRE = regexp.MustCompile(`^["'\\>|\s]*[\r\n]["'\\>|\s]*([a-z2-7]+)`)
)

// FindToken extracts the token from text. It tolerates surrounding command output, JSON, quotes, and line breaks inserted by a
// mail client.
func FindToken(text string) (Token, error) {
	if len(text) > 4*maxTokenLen {
		return Token{}, newError(CodeTokenMalformed, "the input is too long for a token: use the output of pgha token create")
	}
	var found []Token
	var lastErr error
	for _, loc := range tokenRE.FindAllStringIndex(text, -1) {
		word, rest := text[loc[0]:loc[1]], text[loc[1]:]
		t, err := ParseToken(word)
		for errors.Is(err, ErrTokenMalformed) { // append lines until the checksum matches
			more := continuationRE.FindStringSubmatchIndex(rest)
			if more == nil {
				break
			}
			word, rest = word+rest[more[2]:more[3]], rest[more[1]:]
			t, err = ParseToken(word)
		}
		switch {
		case err != nil:
			lastErr = err
		case !slices.ContainsFunc(found, func(f Token) bool { return f.ID == t.ID }):
			found = append(found, t)
		}
	}
	switch {
	case len(found) == 1:
		return found[0], nil
	case len(found) > 1:
		return Token{}, newError(CodeTokenMalformed, "the input contains %d tokens: pass only the one for this host", len(found))
	case lastErr != nil:
		return Token{}, lastErr
	}
	return ParseToken(strings.TrimSpace(text))
}
