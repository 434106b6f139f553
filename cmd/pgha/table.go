package main

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"text/tabwriter"

	"github.com/charmbracelet/x/ansi"
)

// minLastColumn is the least width in which the last column of a table is still readable when wrapped.
const minLastColumn = 30

// table aligns tab-separated columns. If they are too wide for a terminal, it wraps the last one, or else prints each row as a sentence.
type table struct {
	strings.Builder
	out screen
}

func newTable(w io.Writer) *table { return &table{out: screenOf(w)} }

// Flush prints the table.
func (t *table) Flush() error {
	text := t.String()
	t.Reset()
	if t.out.width == 0 {
		_, err := io.WriteString(t.out, align(text))
		return err
	}
	t.out.printLines(t.fit(strings.Split(strings.TrimSuffix(text, "\n"), "\n")))
	return nil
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

func (t *table) fit(rows []string) (lines []string) {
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
			return t.asSentences(rows)
		}
		lines = append(lines, t.out.labeled(before, lastCell)...)
	}
	return lines
}

// asSentences names each value by its column, if the first row is a heading.
func (t *table) asSentences(rows []string) (lines []string) {
	var heading []string
	if rows[0] == strings.ToUpper(rows[0]) {
		heading, rows = strings.Split(strings.ToLower(rows[0]), "\t"), rows[1:]
	}
	for _, row := range rows {
		cells := strings.Split(row, "\t")
		for i := 1; i < min(len(cells), len(heading)); i++ {
			if cells[i] != "" && cells[i] != "-" && heading[i] != "" {
				cells[i] = heading[i] + " " + cells[i]
			}
		}
		lines = append(lines, cells[0])
		values := slices.DeleteFunc(cells[1:], func(cell string) bool { return cell == "" || cell == "-" })
		lines = append(lines, t.out.labeled("  ", strings.Join(values, ", "))...)
	}
	return lines
}
