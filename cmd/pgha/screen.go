package main

import (
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"
	"golang.org/x/term"

	"pgha/api"
	"pgha/internal/ui/prose"
)

const (
	// maxTextWidth keeps lines readable in a wide window.
	maxTextWidth = 100
	// verbatimIndent begins a line that must stay as it is, such as a command, a password or SQL.
	verbatimIndent = "    "
	remedyPrefix   = "  -> "
)

// screen prints sentences for people. On a terminal it wraps them; a pipe or a file gets each on one line, so that grep finds it.
type screen struct {
	io.Writer
	width, height int // 0 unless it is a terminal
	commands      prose.CommandFinder
}

// screenOf returns w itself if that is a screen already.
func screenOf(w io.Writer) screen {
	if s, ok := w.(screen); ok {
		return s
	}
	f, ok := w.(*os.File)
	if !ok {
		return screen{Writer: w}
	}
	width, height, err := term.GetSize(int(f.Fd()))
	if err != nil || width == 0 {
		return screen{Writer: w}
	}
	return newScreen(w, width, height)
}

func newScreen(w io.Writer, width, height int) screen {
	return screen{Writer: w, width: width, height: height, commands: prose.NewCommandFinder(pageCommands())}
}

// say prints the formatted text and a line break.
func say(w io.Writer, format string, args ...any) {
	fmt.Fprintln(w, screenOf(w).layOut(fmt.Sprintf(format, args...)))
}

// layOut wraps each line of text below its own indentation. The text may end with one of the commands.
func (s screen) layOut(text string, commands ...string) string {
	if s.width == 0 {
		return text
	}
	var out []string
	for line := range strings.SplitSeq(text, "\n") {
		sentence := strings.TrimPrefix(strings.TrimLeft(line, " "), "-> ")
		// A key or a token is too long for a line, and its line is there to be copied.
		hasLongWord := slices.ContainsFunc(strings.Fields(line), func(word string) bool { return len(word) > maxTextWidth })
		isTableRow := strings.Contains(sentence, "  ")
		if sentence == "" || hasLongWord || isTableRow || strings.HasPrefix(line, verbatimIndent) {
			out = append(out, line)
			continue
		}
		out = append(out, s.wrap(strings.TrimSuffix(line, sentence), s.commands.SplitEndingWith(sentence, commands...))...)
	}
	return strings.Join(out, "\n")
}

// layOutHelp wraps the lines of a help text that are too long, below their last column. Examples stay whole.
func (s screen) layOutHelp(text string) string {
	if s.width == 0 {
		return text
	}
	var out []string
	for _, line := range joinDescription(strings.Split(text, "\n")) {
		isExample := strings.HasPrefix(strings.TrimLeft(line, " "), "pgha ") || strings.Contains(line, " # ")
		if len([]rune(line)) <= s.width || isExample {
			out = append(out, line)
			continue
		}
		label := line[:strings.LastIndex("  "+line, "  ")]
		description := strings.TrimPrefix(line, label)
		if s.width-len(label) < minLastColumn {
			out, label = append(out, strings.TrimRight(label, " ")), verbatimIndent+verbatimIndent
		}
		out = append(out, s.labeled(label, description)...)
	}
	return strings.Join(out, "\n")
}

// joinDescription joins the lines of a command's description that continue a sentence, so that the sentence is not broken twice.
func joinDescription(lines []string) (out []string) {
	section, continuesSentence := "", false
	for _, line := range lines {
		text := strings.TrimSpace(line)
		if text == line && text != "" {
			section = text
		}
		isProse := section == "DESCRIPTION:" && text != "" && !strings.Contains(text, "  ") && !strings.HasPrefix(line, verbatimIndent)
		if isProse && continuesSentence {
			out[len(out)-1] += " " + text
		} else {
			out = append(out, line)
		}
		continuesSentence = isProse && !strings.HasSuffix(text, ".") && !strings.HasSuffix(text, ":")
	}
	return out
}

// printHelp replaces [cli.HelpPrinter].
func printHelp(w io.Writer, template string, data any) {
	var text strings.Builder
	cli.HelpPrinterCustom(&text, template, data, nil)
	fmt.Fprint(w, screenOf(w).layOutHelp(text.String()))
}

func (s screen) wrap(prefix string, spans []prose.Span) []string {
	if s.width > 0 {
		return prose.Wrap(prefix, spans, min(s.width, maxTextWidth))
	}
	var line strings.Builder
	for _, span := range spans {
		line.WriteString(span.Text)
	}
	return []string{prefix + line.String()}
}

// labeled returns the lines of a sentence that follows a label. It offers no command, because it may quote a user.
func (s screen) labeled(label, sentence string) []string {
	return s.wrap(label, []prose.Span{{Text: api.Printable(sentence)}})
}

// remedy returns the lines for one line of a status's to-do list.
func (s screen) remedy(status api.Status, line string) []string {
	spans := s.commands.WithMembers(status.Members).SplitAdvice(status, line)
	for i := range spans {
		spans[i].Text = api.Printable(spans[i].Text)
	}
	return s.wrap(remedyPrefix, spans)
}

// countRows returns how many rows of the terminal the lines take.
func (s screen) countRows(lines ...[]string) (rows int) {
	for _, line := range slices.Concat(lines...) {
		rows += 1 + max(len([]rune(line))-1, 0)/s.width
	}
	return rows
}

func (s screen) printLines(lines ...[]string) {
	for _, line := range slices.Concat(lines...) {
		fmt.Fprintln(s, line)
	}
}

// printToDo prints remedies that belong to no status.
func printToDo(w io.Writer, todo []string) { printRemedies(w, api.Status{ToDo: todo}) }

func printRemedies(w io.Writer, status api.Status) {
	s := screenOf(w)
	for _, line := range status.ToDo {
		s.printLines(s.remedy(status, line))
	}
}
