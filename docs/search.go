package docs

import (
	"cmp"
	"maps"
	"path"
	"slices"
	"strings"
	"unicode"
)

// Match is the section of a page that best matches a search.
type Match struct {
	Topic string // an argument for Find
	Title string // of the page, and of the section if that is not the page's beginning
	score int
}

// The weights of a search. A word in a section's text counts as 1, for at most maxRepeats occurrences.
const (
	maxRepeats      = 3
	headingWeight   = 6   // a word in the section's heading
	pageTitleWeight = 6   // a word in the page's title
	phraseWeight    = 12  // two words that follow each other, as in the search
	aliasWeight     = 100 // each word of an alias that the search contains
)

// partWeights prefers the pages that have steps. Someone who searches on a host is most likely in an incident.
var partWeights = map[string]int{"incidents": 12, "guides": 8, "start": 8}

// A pasted error has words of its own, such as a user's name. So a section may lack one of this many words.
const wordsPerMissing = 3

// fillerWords say nothing about the subject of a question.
var fillerWords = strings.Fields(`a an are be can did didn do does doesn don for has have how i in is isn it my of on our the to was what
	where why won`)

// synonyms translates the words of other products, and of everyday speech, into those of the manual.
var synonyms = map[string]string{
	"server": "host", "machine": "host", "vm": "host", "db": "database", "master": "primary", "standby": "replica", "secondary": "replica",
	"slave": "replica", "email": "mail", "postgres": "postgresql", "cert": "certificate", "ssl": "tls", "forgot": "forgotten",
	"dead": "down", "died": "down", "offline": "down",
	"t": "not", // the end of "won't" and "doesn't"
}

// Search returns the pages that have a section with all or most of the words, best first. It ignores case, punctuation, filler words
// and the usual endings. Design pages count only if no other page matches.
func Search(words []string) []Match {
	terms := strings.Fields(normalize(strings.Join(words, " ")))
	if len(terms) == 0 {
		return nil
	}
	matches := searchAliases(terms)
	for _, file := range pagePaths() {
		if path.Dir(file) == designDir && len(matches) > 0 {
			break
		}
		if m := searchPage(file, terms); m.score > 0 {
			matches = append(matches, m)
		}
	}
	slices.SortStableFunc(matches, func(a, b Match) int { return cmp.Compare(b.score, a.score) })
	listed := map[string]bool{}
	return slices.DeleteFunc(matches, func(m Match) bool {
		page := PageOf(m.Topic)
		isRepeated := listed[page]
		listed[page] = true
		return isRepeated
	})
}

// searchAliases returns the targets of the aliases that have several words, if the search has them all.
func searchAliases(terms []string) (matches []Match) {
	for _, alias := range slices.Sorted(maps.Keys(aliases())) {
		words := strings.Fields(normalize(alias))
		isMissing := func(word string) bool { return !slices.Contains(terms, word) }
		if len(words) > 1 && !strings.Contains(alias, "#") && !slices.ContainsFunc(words, isMissing) {
			matches = append(matches, Match{Topic: aliases()[alias], Title: Title(alias), score: aliasWeight * len(words)})
		}
	}
	return matches
}

// searchPage returns the page's best section.
func searchPage(file string, terms []string) Match {
	sections := readSections(file)
	pageTitle := sections[0].title
	best := Match{Topic: pageName(file), Title: pageTitle, score: scoreSection(pageTitle, sections[0], terms)}
	for _, s := range sections[1:] {
		if score := scoreSection(pageTitle, s, terms); score > best.score {
			best = Match{Topic: pageName(file) + "#" + s.anchor, Title: pageTitle + ": " + s.title, score: score}
		}
	}
	if best.score > 0 {
		best.score += partWeights[path.Dir(file)]
	}
	return best
}

// scoreSection looks for the terms in the section and in the title of its page. It returns 0 if too many are missing.
func scoreSection(pageTitle string, s section, terms []string) (score int) {
	text, heading, title := normalize(linkPattern.ReplaceAllString(s.text, "$1")), normalize(s.title), normalize(pageTitle)
	missing, inHeading := 0, 0
	for i, term := range terms {
		word := " " + term + " "
		points := min(strings.Count(text, word), maxRepeats)
		if strings.Contains(title, word) {
			points += pageTitleWeight
		}
		if i > 0 && strings.Contains(text, " "+terms[i-1]+word) {
			points += phraseWeight
		}
		if strings.Contains(heading, word) {
			inHeading++
		}
		if points == 0 {
			missing++
		}
		score += points
	}
	if missing > len(terms)/wordsPerMissing {
		return 0
	}
	// A heading counts up to three times as much if it says nothing else.
	return score + headingWeight*inHeading + 2*headingWeight*inHeading/max(len(strings.Fields(heading)), 1)
}

// normalize returns the stems of the words that are not filler words, in lower case, with a space on both sides of each.
func normalize(text string) string {
	isSeparator := func(r rune) bool { return !unicode.IsLetter(r) && !unicode.IsDigit(r) && r != '_' }
	var stems strings.Builder
	for word := range strings.FieldsFuncSeq(strings.ToLower(text), isSeparator) {
		if !slices.Contains(fillerWords, word) {
			stems.WriteString(" " + stem(cmp.Or(synonyms[word], word)))
		}
	}
	return stems.String() + " "
}

// stem makes "expire", "expires", "expired" and "expiring" the same word, and likewise "drop" and "dropped".
func stem(word string) string {
	const minStem = 3
	for _, ending := range []string{"s", "ing", "ion", "ed", "e"} {
		if short, found := strings.CutSuffix(word, ending); found && len(short) >= minStem {
			word = short
		}
	}
	if last := len(word) - 1; last >= minStem && word[last] == word[last-1] {
		return word[:last]
	}
	return word
}
