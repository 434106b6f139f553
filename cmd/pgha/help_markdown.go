package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"

	"pgha/internal/ui/prose"
)

// pipedHelpWidth applies without a terminal, because a pipe usually leads to a pager.
const pipedHelpWidth = 80

// showMarkdown prints a page of the manual. If the page is longer than the terminal, a pager shows it, so that its beginning is seen first.
func showMarkdown(ctx context.Context, w io.Writer, page string) {
	s := screenOf(w)
	lines := layOutMarkdown(page, min(cmp.Or(s.width, pipedHelpWidth), maxTextWidth))
	text := strings.Join(lines, "\n") + "\n"
	needsPager := s.height > 0 && len(lines) >= s.height && isTerminal(os.Stdin) && os.Getenv("TERM") != "dumb"
	if !needsPager || runPager(ctx, w, text) != nil {
		fmt.Fprint(w, text)
	}
}

func runPager(ctx context.Context, w io.Writer, text string) error {
	command := strings.Fields(os.Getenv("PAGER"))
	if len(command) == 0 {
		command = []string{"pager"} // Debian's name for less, or else for more
	}
	// Ctrl-C belongs to the pager, which must restore the terminal itself.
	pager := exec.CommandContext(context.WithoutCancel(ctx), command[0], command[1:]...)
	// The page stays on the screen, and less does not wait for a key if it does not know the terminal. sudo may allow pgha, but no shell.
	pager.Env = append(pager.Environ(), "LESS=--no-init --dumb", "LESSSECURE=1", "MORESECURE=1")
	pager.Stdin, pager.Stdout, pager.Stderr = strings.NewReader(text), w, os.Stderr
	return pager.Run()
}

var (
	commentPattern = regexp.MustCompile(`(?s)<!--.*?-->\n*`)
	// itemPattern matches the indentation of a line, with the bullet or number that begins an item of a list.
	itemPattern = regexp.MustCompile(`^ *(?:[*-] |\d+\. )?`)
	// commandSpanPattern matches the commands within a sentence that are short enough to stay on one line.
	commandSpanPattern = regexp.MustCompile("`(?:sudo )?pgha [^`]{1,40}`|\\(pgha [^)]{1,72}\\)")
)

// unbreakableSpace stands for the spaces of a command while its sentence is wrapped.
const unbreakableSpace = "\u2423"

// layOutMarkdown wraps the paragraphs, lists and tables of the manual's Markdown. Code stays as it is.
func layOutMarkdown(page string, width int) (out []string) {
	page = commentPattern.ReplaceAllString(page, "")
	page = strings.ReplaceAll(page, "…", "...") // a console may show only ASCII
	lines := strings.Split(strings.TrimRight(page, "\n"), "\n")
	codeIndent := verbatimIndent // within a list, code is indented further
	for len(lines) > 0 {
		line, count := lines[0], 1
		switch text := strings.TrimSpace(line); {
		case text == "" || strings.HasPrefix(line, codeIndent):
			out = append(out, line)
		case strings.HasPrefix(text, "```"):
			count = countUntil(lines, func(l string) bool { return strings.TrimSpace(l) == "```" })
			out = append(out, lines[1:count]...)
			count = min(count+1, len(lines))
		case strings.HasPrefix(text, "|"):
			count = countUntil(lines, func(l string) bool { return !strings.HasPrefix(strings.TrimSpace(l), "|") })
			out = append(out, layOutTable(lines[:count], width)...)
		default:
			prefix := itemPattern.FindString(line)
			codeIndent = strings.Repeat(" ", len(prefix)) + verbatimIndent
			count = countUntil(lines, func(l string) bool { return endsParagraph(l, codeIndent) })
			paragraph := markCommands(strings.Join(lines[:count], " ")[len(prefix):])
			out = append(out, prose.Wrap(prefix, []prose.Span{{Text: paragraph}}, width)...)
		}
		lines = lines[count:]
	}
	for i, line := range out {
		out[i] = strings.ReplaceAll(line, unbreakableSpace, " ")
	}
	return out
}

// countUntil returns the length of the block that begins with the first line, and ends before a line for which isEnd is true.
func countUntil(lines []string, isEnd func(string) bool) int {
	if i := slices.IndexFunc(lines[1:], isEnd); i >= 0 {
		return 1 + i
	}
	return len(lines)
}

func endsParagraph(line, codeIndent string) bool {
	beginsItem := strings.TrimSpace(itemPattern.FindString(line)) != ""
	return strings.TrimSpace(line) == "" || beginsItem || strings.HasPrefix(line, codeIndent)
}

// markCommands keeps each command of a sentence together, and removes the marks of bold text.
func markCommands(text string) string {
	text = strings.ReplaceAll(strings.Join(strings.Fields(text), " "), "**", "")
	return commandSpanPattern.ReplaceAllStringFunc(text, func(command string) string {
		return strings.ReplaceAll(command, " ", unbreakableSpace)
	})
}

// layOutTable aligns the columns of a Markdown table if they fit, and otherwise makes a paragraph of each row.
func layOutTable(markdown []string, width int) (lines []string) {
	var rows []string
	for _, line := range markdown {
		if strings.Trim(line, "|-: ") == "" {
			continue
		}
		line = strings.TrimSuffix(strings.TrimPrefix(strings.TrimSpace(line), "|"), "|")
		cells := strings.Split(strings.NewReplacer(`\|`, "|", "|", "\t").Replace(line), "\t")
		for i, cell := range cells {
			cells[i] = markCommands(cell)
		}
		rows = append(rows, strings.Join(cells, "\t"))
	}
	t := &table{out: screen{width: width}}
	if aligned, fits := t.fit(rows); fits {
		return slices.Insert(aligned, 1, strings.Repeat("-", width))
	}
	for i := 1; i < len(rows); i++ {
		if i > 1 {
			lines = append(lines, "")
		}
		lines = append(lines, t.asRecords(strings.Split(rows[0], "\t"), rows[i:i+1])...)
	}
	return lines
}
