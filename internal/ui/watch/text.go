package watch

import (
	"strings"

	"github.com/charmbracelet/x/ansi"

	"pgha/api"
)

// palette holds the styles. Each is distinguishable without colour, or accompanies a word with the same meaning.
type palette struct{ light bool }

func (palette) good() ansi.Style { return ansi.NewStyle().ForegroundColor(ansi.Green) }
func (palette) bad() ansi.Style  { return ansi.NewStyle().Bold().ForegroundColor(ansi.Red) }
func (palette) bold() ansi.Style { return ansi.NewStyle().Bold() }
func (palette) faint() ansi.Style {
	return ansi.NewStyle().Faint()
}

// warn returns yellow, or a darker colour that is readable on a light background.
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

// truncate shortens unstyled text to width columns.
func truncate(s string, width int) string {
	return ansi.Truncate(api.Printable(s), max(width, 0), "…")
}

// pad truncates or pads s to exactly width columns.
func pad(s string, width int) string {
	s = truncate(s, width)
	return s + strings.Repeat(" ", max(0, width-ansi.StringWidth(s)))
}

// wrap wraps unstyled text to width columns. The first line starts with prefix, and the others are indented to match.
func wrap(prefix, s string, width int) []string {
	indent := ansi.StringWidth(prefix)
	if width < indent+10 { // too narrow to be readable
		return []string{truncate(prefix+s, width)}
	}
	lines := strings.Split(ansi.Wrap(api.Printable(s), width-indent, ""), "\n")
	for i, l := range lines {
		if i > 0 {
			prefix = strings.Repeat(" ", indent)
		}
		lines[i] = prefix + strings.TrimRight(l, " ")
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

// block is a section of the screen.
type block struct {
	lines          []string
	minLines       int  // the block is omitted if fewer lines fit
	preferredLines int  // granted once all blocks have their minimum
	rank           int  // lower ranks get their lines first
	tail           bool // keep the last lines when truncating
}

// layoutBlocks stacks blocks within height lines, separated by blank lines. Higher ranks lose lines first.
func layoutBlocks(blocks []block, height int) []string {
	heights := make([]int, len(blocks))
	allocate := func(want func(block) int) {
		for rank := 0; rank <= maxRank; rank++ {
			for i, b := range blocks {
				if b.rank != rank || len(b.lines) == 0 {
					continue
				}
				need := min(want(b), len(b.lines)) - heights[i]
				if heights[i] == 0 && need > 0 {
					need++ // separator
				}
				switch {
				case need <= 0:
				case need <= height:
					height -= need
					heights[i] = min(want(b), len(b.lines))
				case heights[i] > 0: // take the remaining lines
					heights[i] += height
					height = 0
				}
			}
		}
	}
	height++ // the first block has no separator
	allocate(func(b block) int { return b.minLines })
	allocate(func(b block) int { return b.preferredLines })
	allocate(func(b block) int { return len(b.lines) })
	var out []string
	for i, b := range blocks {
		if heights[i] == 0 {
			continue
		}
		if len(out) > 0 {
			out = append(out, "")
		}
		if b.tail {
			out = append(out, b.lines[len(b.lines)-heights[i]:]...)
		} else {
			out = append(out, b.lines[:heights[i]]...)
		}
	}
	return out
}

const maxRank = 5
