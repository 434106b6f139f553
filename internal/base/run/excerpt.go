package run

import (
	"regexp"
	"slices"
	"strings"
	"unicode"
)

const (
	// maxExcerpt limits the quoted text of an excerpt, in bytes.
	maxExcerpt = 400
	// maxEntry leaves room for a second entry.
	maxEntry = 280
	// minEntry is the shortest useful part of an entry.
	minEntry = 100
	// maxExamined is how much of each end of an output is searched for the cause.
	maxExamined = 256 << 10

	omission = "..."
)

var (
	// prefixRE matches the time and the process ID that begin a line of Patroni, PostgreSQL, PgBouncer or pgBackRest.
	prefixRE = regexp.MustCompile(`^\d{4}-\d\d-\d\d \d\d:\d\d:\d\d[.,\d]* (\S+ \[\d+\] |P\d+ )? *`)
	// detailRE matches the lines that PostgreSQL and its tools add to a message.
	detailRE = regexp.MustCompile(`^(DETAIL|HINT|CONTEXT|\w+: (detail|hint)): `)
	// errorRE matches what a program marks as an error, and a Python exception.
	errorRE = regexp.MustCompile(`\b(ERROR|FATAL|PANIC|CRITICAL|ALERT)\b|\b([Ee]rror|fatal|panic): |^E: |^Err:\d|` +
		`^dpkg[\w-]*: (unrecoverable fatal )?error|^[\w.]*(Error|Exception)(:|$)| fatal$|\*failure\*`)
	// failureRE matches the words of a failure that is not marked, such as that of a command in a package's script.
	failureRE = regexp.MustCompile(`(?i)\b(cannot|could not|unable to|failed|denied|refus(ed|ing)|no space left|no such|not found)\b`)
	// routineRE matches progress, mere consequences of an error, and SQL statements, which may hold passwords.
	routineRE = regexp.MustCompile(strings.Join([]string{
		`^(Get|Hit|Ign):\d|^\(?Reading |^(Building|Solving) dependenc|^(Selecting previously|Preparing to|Unpacking|Setting up) `,
		`^Some packages could not be installed|^Processing triggers |^Errors were encountered while|^E: Sub-process \S+/dpkg returned`,
		`^dpkg: .*(is not configured yet\.|leaving unconfigured)$`,
		`^Traceback \(most recent|^During handling of the above|^The above exception was|^(INFO|DEBUG|STATEMENT): `,
		`^LOG:? (starting PostgreSQL|listening on|database system is shut down|kernel file descriptor)`,
		` \.\.\. [\w/]+$|^Checking .* ok$|^child process exited|^\w+: removing |^Failure, exiting|^pg_restore: creating `,
		`^\[NOTICE\]|^\[WARNING\].*missing timeouts|^\[ALERT\].*(Fatal errors found|Error\(s\) found)`,
	}, "|"))
	// frameRE matches a frame of a Python traceback. Its source code follows, indented further.
	frameRE = regexp.MustCompile(`^  File "(.*)", line \d+`)
	// loadErrorRE matches the exceptions whose innermost frame is the file at fault.
	loadErrorRE = regexp.MustCompile(`^(Syntax|Indentation|Import|ModuleNotFound)Error: `)
	passwordRE  = regexp.MustCompile(`(?i)(\bpassword=)(?:'[^']*'|\S+)|(://[^/\s:@]+:)[^/\s]+(@)`)
)

// Excerpt returns the lines of a program's output that name the cause of its failure, as one short and printable line.
// It prefers the first error, since later ones are usually consequences. It only quotes, and explains nothing.
func Excerpt(output string) string {
	output, _, _ = strings.Cut(output, "Command was:") // pg_restore's statement may hold a password
	entries := splitEntries(keepEnds(output))
	if slices.ContainsFunc(entries, func(e entry) bool { return !e.isRoutine }) {
		entries = dropRoutine(entries)
	}
	quoted, room := make([]string, len(entries)), maxExcerpt
	for _, i := range rankEntries(entries) {
		if quoted[i] != "" || !strings.ContainsFunc(entries[i].text, unicode.IsLetter) && i != len(entries)-1 {
			continue // bare numbers explain nothing
		}
		if room < min(len(entries[i].text), minEntry) {
			break
		}
		quoted[i] = omitMiddle(passwordRE.ReplaceAllString(entries[i].text, "$1$2<redacted>$3"), min(room, maxEntry))
		room -= len(quoted[i]) + len("; ")
	}
	var parts []string
	for i, text := range quoted {
		if text != "" {
			parts = append(parts, text)
		} else if i > 0 && quoted[i-1] != "" {
			parts = append(parts, omission)
		}
	}
	return strings.Join(parts, "; ")
}

// keepEnds omits the middle lines of a long output, whose examination would take seconds.
func keepEnds(output string) string {
	if len(output) <= 2*maxExamined {
		return output
	}
	start, end := output[:maxExamined], output[len(output)-maxExamined:]
	if i := strings.LastIndexByte(start, '\n'); i > 0 {
		start = start[:i]
	}
	if _, rest, _ := strings.Cut(end, "\n"); rest != "" {
		end = rest
	}
	return start + "\n\n" + end
}

// entry is a line of output with its indented lines, details and hints.
type entry struct {
	text      string
	isRoutine bool
	isFirst   bool // follows an empty or a routine line, so that earlier entries do not explain it
}

// maxJoined bounds the text of an entry, so that a flood of indented lines takes linear time.
const maxJoined = 16 << 10

func splitEntries(output string) (entries []entry) {
	afterGap, frameFile := true, ""
	for line := range strings.Lines(strings.NewReplacer("\r\n", "\n", "\r", "\n").Replace(output)) {
		if frame := frameRE.FindStringSubmatch(line); frame != nil {
			frameFile = frame[1]
			continue
		}
		text := strings.Join(strings.FieldsFunc(prefixRE.ReplaceAllString(line, ""), isBlank), " ")
		isIndented := line[0] == ' ' || line[0] == '\t'
		switch {
		case text == "":
			afterGap = true
		case isIndented && frameFile != "", strings.Trim(text, "^~") == "": // source code, or marks below it
		case !afterGap && (isIndented && !errorRE.MatchString(text) || detailRE.MatchString(text)):
			if last := &entries[len(entries)-1]; len(last.text) < maxJoined {
				last.text += " " + text
			}
		default:
			if frameFile != "" && loadErrorRE.MatchString(text) && !strings.HasPrefix(frameFile, "<") {
				text += " (in " + frameFile + ")"
			}
			entries = append(entries, entry{text: text, isFirst: afterGap})
			afterGap, frameFile = false, ""
		}
	}
	for i, e := range entries {
		entries[i].isRoutine = routineRE.MatchString(e.text)
	}
	return entries
}

func isBlank(r rune) bool { return r == ' ' || r == unicode.ReplacementChar || !unicode.IsPrint(r) }

func dropRoutine(entries []entry) (kept []entry) {
	for i, e := range entries {
		e.isFirst = e.isFirst || entries[i-1].isRoutine // the first entry has isFirst
		if !e.isRoutine {
			kept = append(kept, e)
		}
	}
	return kept
}

// rankEntries returns indexes of entries, the most telling first. An index may be repeated.
func rankEntries(entries []entry) []int {
	if len(entries) == 0 {
		return nil
	}
	var marked, unmarked []int
	for i, e := range entries {
		if errorRE.MatchString(e.text) {
			marked = append(marked, i)
		} else if failureRE.MatchString(e.text) {
			unmarked = append(unmarked, i)
		}
	}
	last := len(entries) - 1
	first := slices.Concat(marked, unmarked, []int{0})[0]
	// dpkg, PostgreSQL and PgBouncer report an error after the line that has its cause.
	var before, after []int
	for i := first; i > 0 && !entries[i].isFirst; i-- {
		before = append(before, i-1)
	}
	for i := first + 1; i < last; i++ {
		after = append(after, i)
	}
	one := func(list []int) []int { return list[:min(1, len(list))] }
	if len(marked) == 0 { // many programs end with their reason
		return slices.Concat([]int{last, first}, unmarked, after, before)
	}
	return slices.Concat([]int{first}, one(before), []int{last}, one(unmarked), marked, unmarked, after, before)
}

// omitMiddle shortens text to limit bytes. The start says what failed and the end says why. It cuts between words where it can,
// because a part of a secret would escape later redaction.
func omitMiddle(text string, limit int) string {
	if len(text) <= limit {
		return text
	}
	half := (limit - len(omission) - 2) / 2
	start, end := text[:half], text[len(text)-half:]
	if i := strings.LastIndexByte(start, ' '); i > 0 {
		start = start[:i]
	}
	if _, rest, ok := strings.Cut(end, " "); ok {
		end = rest
	}
	return strings.ToValidUTF8(start+" "+omission+" "+end, "")
}
