package watch

import (
	"strings"

	"github.com/charmbracelet/x/ansi"

	"pgha/api"
)

// palette holds the colours. Each also looks different without colour, or stands
// beside a word that says the same.
type palette struct{ light bool }

func (palette) good() ansi.Style { return ansi.NewStyle().ForegroundColor(ansi.Green) }
func (palette) bad() ansi.Style  { return ansi.NewStyle().Bold().ForegroundColor(ansi.Red) }
func (palette) bold() ansi.Style { return ansi.NewStyle().Bold() }
func (palette) faint() ansi.Style {
	return ansi.NewStyle().Faint()
}

// warn is yellow, which cannot be read on white.
func (p palette) warn() ansi.Style {
	if p.light {
		return ansi.NewStyle().ForegroundColor(ansi.IndexedColor(130))
	}
	return ansi.NewStyle().ForegroundColor(ansi.Yellow)
}

func (p palette) health(h api.Health) ansi.Style {
	switch h {
	case api.Healthy:
		return p.good().Bold()
	case api.Degraded:
		return p.warn().Bold()
	}
	return p.bad()
}

// cut shortens a text without styles to width columns.
func cut(s string, width int) string { return ansi.Truncate(api.Printable(s), max(width, 0), "…") }

// pad is cut, filled up with spaces.
func pad(s string, width int) string {
	s = cut(s, width)
	return s + strings.Repeat(" ", max(0, width-ansi.StringWidth(s)))
}

// wrap breaks a text without styles into lines of width columns. The first begins
// with head, the others with as many spaces.
func wrap(head, s string, width int) []string {
	indent := ansi.StringWidth(head)
	if width < indent+10 { // nothing can be read there anyway
		return []string{cut(head+s, width)}
	}
	lines := strings.Split(ansi.Wrap(api.Printable(s), width-indent, ""), "\n")
	for i, l := range lines {
		if i > 0 {
			head = strings.Repeat(" ", indent)
		}
		lines[i] = head + strings.TrimRight(l, " ")
	}
	return lines
}

// styled applies a style to each line.
func styled(st ansi.Style, lines []string) []string {
	out := make([]string, len(lines))
	for i, l := range lines {
		out[i] = st.Styled(l)
	}
	return out
}

// block is a part of the screen.
type block struct {
	lines []string
	least int  // lines without which it is left out
	wish  int  // lines that it gets before any block gets more than its least
	rank  int  // blocks of a low rank get their lines first
	tail  bool // of too many lines the last are shown, not the first
}

// fit lays blocks below each other with an empty line between them, in height
// lines. Where there is no room for all, those of a high rank lose lines first.
func fit(blocks []block, height int) []string {
	room := make([]int, len(blocks))
	give := func(want func(block) int) {
		for rank := 0; rank <= lastRank; rank++ {
			for i, b := range blocks {
				if b.rank != rank || len(b.lines) == 0 {
					continue
				}
				need := min(want(b), len(b.lines)) - room[i]
				if room[i] == 0 && need > 0 {
					need++ // the empty line before it
				}
				switch {
				case need <= 0:
				case need <= height:
					height -= need
					room[i] = min(want(b), len(b.lines))
				case room[i] > 0: // what is left
					room[i] += height
					height = 0
				}
			}
		}
	}
	height++ // there is no empty line before the first
	give(func(b block) int { return b.least })
	give(func(b block) int { return b.wish })
	give(func(b block) int { return len(b.lines) })
	var out []string
	for i, b := range blocks {
		if room[i] == 0 {
			continue
		}
		if len(out) > 0 {
			out = append(out, "")
		}
		if b.tail {
			out = append(out, b.lines[len(b.lines)-room[i]:]...)
		} else {
			out = append(out, b.lines[:room[i]]...)
		}
	}
	return out
}

const lastRank = 5
