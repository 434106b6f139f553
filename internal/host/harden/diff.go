package harden

import (
	"fmt"
	"strings"
)

// diffContext is how many lines are shown around a change.
const diffContext = 2

// maxCells bounds the table of a comparison; beyond it, what is between the equal
// beginning and the equal end is shown as replaced.
const maxCells = 4 << 20

type diffLine struct {
	mark byte // ' ', '-' or '+'
	text string
}

// unified returns the difference between two texts as diff -u has it, without
// times. It is empty when they are equal.
func unified(path, before, after string) string {
	if before == after {
		return ""
	}
	lines := compare(diffLines(before), diffLines(after))
	var out strings.Builder
	fmt.Fprintf(&out, "--- %s\n+++ %s\n", path, path)
	oldLine, newLine := 1, 1
	for i := 0; i < len(lines); {
		if lines[i].mark == ' ' {
			oldLine, newLine, i = oldLine+1, newLine+1, i+1
			continue
		}
		start := max(0, i-diffContext)
		end := hunkEnd(lines, i)
		hunk(&out, lines[start:end], oldLine-(i-start), newLine-(i-start))
		for _, l := range lines[i:end] {
			if l.mark != '+' {
				oldLine++
			}
			if l.mark != '-' {
				newLine++
			}
		}
		i = end
	}
	return out.String()
}

func diffLines(s string) []string {
	if s == "" {
		return nil
	}
	lines := strings.SplitAfter(s, "\n")
	if lines[len(lines)-1] == "" {
		return lines[:len(lines)-1]
	}
	return lines
}

// hunkEnd returns where the hunk that begins with the change at i ends: two
// changes share one unless there is more between them than both show.
func hunkEnd(lines []diffLine, i int) int {
	last := i
	for j := i; j < len(lines) && j-last <= 2*diffContext; j++ {
		if lines[j].mark != ' ' {
			last = j
		}
	}
	return min(len(lines), last+1+diffContext)
}

func hunk(out *strings.Builder, lines []diffLine, oldLine, newLine int) {
	var olds, news int
	for _, l := range lines {
		if l.mark != '+' {
			olds++
		}
		if l.mark != '-' {
			news++
		}
	}
	if olds == 0 {
		oldLine--
	}
	if news == 0 {
		newLine--
	}
	fmt.Fprintf(out, "@@ -%d,%d +%d,%d @@\n", oldLine, olds, newLine, news)
	for _, l := range lines {
		out.WriteByte(l.mark)
		out.WriteString(l.text)
		if !strings.HasSuffix(l.text, "\n") {
			out.WriteString("\n\\ No newline at end of file\n")
		}
	}
}

// compare aligns the lines by their longest common subsequence.
func compare(a, b []string) []diffLine {
	var head, tail []diffLine
	for len(a) > 0 && len(b) > 0 && a[0] == b[0] {
		head = append(head, diffLine{' ', a[0]})
		a, b = a[1:], b[1:]
	}
	for len(a) > 0 && len(b) > 0 && a[len(a)-1] == b[len(b)-1] {
		tail = append([]diffLine{{' ', a[len(a)-1]}}, tail...)
		a, b = a[:len(a)-1], b[:len(b)-1]
	}
	width := len(b) + 1
	var common []int32 // [i*width+j]: longest common subsequence of a[i:] and b[j:]
	if (len(a)+1)*width <= maxCells {
		common = make([]int32, (len(a)+1)*width)
		for i := len(a) - 1; i >= 0; i-- {
			for j := len(b) - 1; j >= 0; j-- {
				if a[i] == b[j] {
					common[i*width+j] = common[(i+1)*width+j+1] + 1
				} else {
					common[i*width+j] = max(common[(i+1)*width+j], common[i*width+j+1])
				}
			}
		}
	}
	i, j := 0, 0
	for i < len(a) || j < len(b) {
		switch {
		case common != nil && i < len(a) && j < len(b) && a[i] == b[j]:
			head = append(head, diffLine{' ', a[i]})
			i, j = i+1, j+1
		case i < len(a) && (j == len(b) || common == nil || common[(i+1)*width+j] >= common[i*width+j+1]):
			head = append(head, diffLine{'-', a[i]})
			i++
		default:
			head = append(head, diffLine{'+', b[j]})
			j++
		}
	}
	return append(head, tail...)
}

// difference shows how a path differs between two states: what it is, and for a
// file how its lines differ.
func difference(path string, before, after pathState) string {
	var out strings.Builder
	if before.Type != after.Type || before.Type != absent && (before.Mode != after.Mode || before.UID != after.UID || before.GID != after.GID || before.Target != after.Target) {
		fmt.Fprintf(&out, "%s: %s -> %s\n", path, before, after)
	}
	if before.Type == file || after.Type == file {
		out.WriteString(unified(path, string(before.data), string(after.data)))
	}
	return out.String()
}
