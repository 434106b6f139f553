package firewall

import (
	"fmt"
	"slices"
)

// Diff returns the table changes between two policies as "+ ..." and "- ..." lines. An invalid policy counts as no table, so call
// Validate first.
func Diff(old, new Policy) []string {
	a, _ := Compile(old) // the zero value in case of an error
	b, _ := Compile(new)
	setsA, setsB := a.setLines(), b.setLines()
	return slices.Concat(prefixLines("- ", subtractLines(setsA, setsB)),
		prefixLines("+ ", subtractLines(setsB, setsA)), diffLines(a.ruleLines(), b.ruleLines()))
}

// setLines returns one line per set element.
func (r Ruleset) setLines() []string {
	var lines []string
	for _, s := range r.Sets {
		for _, e := range s.Elements {
			line := fmt.Sprintf("set %s: %s", s.Name, e)
			if s.Timeout != 0 {
				line += " for " + s.Timeout.String()
			}
			lines = append(lines, line)
		}
	}
	return lines
}

// ruleLines returns one line per rule, in order.
func (r Ruleset) ruleLines() []string {
	var lines []string
	for _, c := range r.Chains {
		if c.Base {
			_, policy := c.policy()
			lines = append(lines, fmt.Sprintf("chain %s: policy %s", c.Name, policy))
		}
		for _, rule := range c.Rules {
			lines = append(lines, fmt.Sprintf("chain %s: %s", c.Name, rule.Text))
		}
	}
	return lines
}

// subtractLines returns the lines of a that are not in b.
func subtractLines(a, b []string) []string {
	in := map[string]bool{}
	for _, s := range b {
		in[s] = true
	}
	return slices.DeleteFunc(slices.Clone(a), func(s string) bool { return in[s] })
}

func prefixLines(marker string, lines []string) []string {
	for i := range lines {
		lines[i] = marker + lines[i]
	}
	return lines
}

// diffLines returns the removed and added lines in order, with removals first at each position.
func diffLines(a, b []string) []string {
	var out []string
	common := longestCommonSubsequence(a, b)
	for {
		for len(a) > 0 && (len(common) == 0 || a[0] != common[0]) {
			out, a = append(out, "- "+a[0]), a[1:]
		}
		for len(b) > 0 && (len(common) == 0 || b[0] != common[0]) {
			out, b = append(out, "+ "+b[0]), b[1:]
		}
		if len(common) == 0 {
			return out
		}
		a, b, common = a[1:], b[1:], common[1:]
	}
}

func longestCommonSubsequence(a, b []string) []string {
	// length[i][j] is the result's length for a[i:] and b[j:].
	length := make([][]int, len(a)+1)
	for i := range length {
		length[i] = make([]int, len(b)+1)
	}
	for i := len(a) - 1; i >= 0; i-- {
		for j := len(b) - 1; j >= 0; j-- {
			if a[i] == b[j] {
				length[i][j] = length[i+1][j+1] + 1
			} else {
				length[i][j] = max(length[i+1][j], length[i][j+1])
			}
		}
	}
	var out []string
	for i, j := 0, 0; i < len(a) && j < len(b); {
		switch {
		case a[i] == b[j]:
			out = append(out, a[i])
			i, j = i+1, j+1
		case length[i+1][j] >= length[i][j+1]:
			i++
		default:
			j++
		}
	}
	return out
}
