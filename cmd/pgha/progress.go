package main

import (
	"fmt"
	"os"
	"regexp"
	"time"

	"github.com/charmbracelet/x/ansi"

	"pgha/api"
)

// progress prints a command's current activity to stderr, so that long waits are not silent.
type progress struct {
	screen screen
	start  time.Time
	last   string
	// isOneLine makes each step replace the one before it on a terminal.
	isOneLine bool
	// isLineOpen means that the cursor stands behind a step that may be replaced.
	isLineOpen bool
}

func newProgress() *progress { return &progress{screen: screenOf(os.Stderr), start: time.Now()} }

// remarkRE matches the steps that the reader must still see afterwards: warnings, and those with a command.
var remarkRE = regexp.MustCompile(`(?i)\b(warning|note):|\bpgha [a-z]|does not answer|measuring`)

// repeatedRE matches the steps that the next one makes obsolete, however long they are: waits and percentages.
var repeatedRE = regexp.MustCompile(`^waiting|^installing|\d ?%`)

func (p *progress) printf(format string, args ...any) {
	text := api.Printable(fmt.Sprintf(format, args...))
	if text == p.last || text == "" {
		return
	}
	p.last = text
	elapsed := fmt.Sprintf("  %5.1fs  ", time.Since(p.start).Seconds())
	if p.isOneLine && p.screen.width > 0 && repeatedRE.MatchString(text) && !remarkRE.MatchString(text) {
		text = ansi.Truncate(text, p.screen.width-len(elapsed)-1, "...")
	}
	lines := p.screen.wrap(elapsed, p.screen.commands.Split(text))
	if p.isLineOpen {
		fmt.Fprint(p.screen, "\r"+ansi.EraseLineRight)
	}
	p.isLineOpen = p.isOneLine && len(lines) == 1 && ansi.StringWidth(lines[0]) < p.screen.width && !remarkRE.MatchString(text)
	if p.isLineOpen {
		fmt.Fprint(p.screen, lines[0])
		return
	}
	p.screen.printLines(lines)
}

// beginOneLine keeps the following steps on one line, unless verbose is set. Nothing else may be printed before endOneLine.
func (p *progress) beginOneLine(verbose bool) { p.isOneLine = !verbose }

// endOneLine leaves the last step on the screen.
func (p *progress) endOneLine() {
	if p.isLineOpen {
		fmt.Fprintln(p.screen)
	}
	p.isOneLine, p.isLineOpen = false, false
}
