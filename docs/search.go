package docs

import (
	"cmp"
	"path"
	"slices"
	"strings"
	"unicode"
)

// Match is a section that contains all words of a search.
type Match struct {
	Topic   string // an argument for Find
	Excerpt string
	score   int
}

const (
	titleWeight  = 10 // a word in the heading counts as this many in the text
	phraseWeight = 20 // likewise for all words in the given order
	excerptWords = 16
)

// Search returns the sections that contain all words, best first. It ignores case, punctuation and a plural s.
func Search(words []string) []Match {
	phrase := normalize(strings.Join(words, " "))
	terms := strings.Fields(phrase)
	if len(terms) == 0 {
		return nil
	}
	var matches []Match
	for _, file := range pagePaths() {
		for i, s := range readSections(file) {
			plain := linkPattern.ReplaceAllString(s.text, "$1")
			text, title := normalize(plain), normalize(s.title)
			if slices.ContainsFunc(terms, func(term string) bool { return !strings.Contains(text, " "+term+" ") }) {
				continue
			}
			m := Match{Topic: path.Base(file), Excerpt: excerpt(plain, terms[0])}
			if i > 0 {
				m.Topic += "#" + s.anchor
			}
			if strings.Contains(text, phrase) {
				m.score = phraseWeight
			}
			for _, term := range terms {
				m.score += strings.Count(text, " "+term+" ") + titleWeight*strings.Count(title, " "+term+" ")
			}
			matches = append(matches, m)
		}
	}
	slices.SortStableFunc(matches, func(a, b Match) int { return cmp.Compare(b.score, a.score) })
	return matches
}

// normalize returns the words of text in lower case and without a final s, with a space on both sides of each.
func normalize(text string) string {
	words := strings.FieldsFunc(strings.ToLower(text), func(r rune) bool { return !unicode.IsLetter(r) && !unicode.IsDigit(r) && r != '_' })
	return strings.ReplaceAll(" "+strings.Join(words, " ")+" ", "s ", " ")
}

// excerpt returns the words around the first occurrence of a normalized term.
func excerpt(text, term string) string {
	words := strings.Fields(strings.TrimLeft(text, "#"))
	at := slices.IndexFunc(words, func(word string) bool { return strings.Contains(normalize(word), " "+term+" ") })
	from := max(0, at-excerptWords/3)
	return "... " + strings.Join(words[from:min(len(words), from+excerptWords)], " ") + " ..."
}
