package main

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"text/tabwriter"

	"github.com/charmbracelet/x/ansi"

	"pgha/api"
	"pgha/internal/ui/prose"
)

// minLastColumn is the least width in which the last column of a table is still readable when wrapped.
const minLastColumn = 30

// table aligns tab-separated columns. On a terminal that is too narrow for them, it omits the optional columns and wraps the last one.
// If that is not enough, it prints each value on a line of its own.
type table struct {
	strings.Builder
	out      screen
	optional []string // headings of columns, the least useful first
}

func newTable(w io.Writer, optional ...string) *table {
	return &table{out: screenOf(w), optional: optional}
}

// Flush prints the table.
func (t *table) Flush() error {
	text := t.String()
	t.Reset()
	if t.out.width == 0 {
		_, err := io.WriteString(t.out, align(text))
		return err
	}
	rows := strings.Split(strings.TrimSuffix(text, "\n"), "\n")
	lines, fits := t.fit(rows)
	var omitted []string
	for _, heading := range t.optional {
		if fits {
			break
		}
		rows, omitted = withoutColumn(rows, heading), append(omitted, heading)
		lines, fits = t.fit(rows)
	}
	if !fits {
		lines = t.asRecords(cutHeading(rows))
	}
	t.out.printLines(lines)
	if len(omitted) > 0 {
		say(t.out, "To see %s too, widen the window or add | cat", api.AndList(omitted))
	}
	return nil
}

func withoutColumn(rows []string, heading string) (out []string) {
	column := slices.Index(strings.Split(rows[0], "\t"), heading)
	for _, row := range rows {
		cells := strings.Split(row, "\t")
		if column < len(cells) { // a name with a line break makes shorter rows
			cells = slices.Delete(cells, column, column+1)
		}
		out = append(out, strings.Join(cells, "\t"))
	}
	return out
}

func align(text string) string {
	var aligned strings.Builder
	w := tabwriter.NewWriter(&aligned, 0, 4, 2, ' ', 0)
	fmt.Fprint(w, text)
	_ = w.Flush() // a strings.Builder accepts everything
	return aligned.String()
}

// alignWide is align for characters that take two columns, as Chinese ones do. tabwriter counts each as one.
func alignWide(text string) string {
	const filler = "\uFFFF" // not a character, so no text has it
	var filled strings.Builder
	for _, r := range text {
		filled.WriteRune(r)
		if ansi.StringWidth(string(r)) > 1 {
			filled.WriteString(filler)
		}
	}
	return strings.ReplaceAll(align(filled.String()), filler, "")
}

// fit aligns the rows and wraps their last column. It fails if the other columns leave too little room for that.
func (t *table) fit(rows []string) (lines []string, ok bool) {
	aligned := strings.Split(alignWide(strings.Join(rows, "\n")), "\n")
	for i, row := range rows {
		line := strings.TrimRight(aligned[i], " ")
		lastTab := strings.LastIndexByte(row, '\t')
		if lastTab < 0 || ansi.StringWidth(line) <= t.out.width {
			lines = append(lines, line)
			continue
		}
		lastCell := row[lastTab+1:]
		before := strings.TrimSuffix(aligned[i], lastCell)
		if t.out.width-ansi.StringWidth(before) < minLastColumn {
			return nil, false
		}
		lines = append(lines, t.out.labeled(before, lastCell)...)
	}
	return lines, true
}

// cutHeading returns the names of the columns, if the first row is in capitals, and the other rows.
func cutHeading(rows []string) (heading, rest []string) {
	if rows[0] != strings.ToUpper(rows[0]) {
		return nil, rows
	}
	return strings.Split(strings.ToLower(rows[0]), "\t"), rows[1:]
}

// asRecords returns the first value of each row, and below it the others, each with the name of its column.
func (t *table) asRecords(heading, rows []string) (lines []string) {
	for _, row := range rows {
		cells := strings.Split(row, "\t")
		lines = append(lines, t.out.labeled("", cells[0])...)
		for i, cell := range cells {
			if i == 0 || cell == "" || cell == "-" {
				continue
			}
			if len(cells) > 2 && i < len(heading) && heading[i] != "" {
				cell = heading[i] + ": " + cell
			}
			lines = append(lines, prose.WrapWithIndent("  ", verbatimIndent, []prose.Span{{Text: api.Printable(cell)}}, t.out.width)...)
		}
	}
	return lines
}
