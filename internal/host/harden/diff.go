package harden

import (
	"fmt"
	"strings"

	"github.com/aymanbagabas/go-udiff"
)

// diffContext is how many lines are shown around a change.
const diffContext = 2

// unifiedDiff compares two texts in the format of diff -u. The result is empty if they are equal.
func unifiedDiff(path, before, after string) string {
	// ToUnified fails only for edits that do not belong to the text.
	diff, _ := udiff.ToUnified(path, path, before, udiff.Lines(before, after), diffContext)
	return diff
}

// diffStates describes the metadata and content changes between two states of a path.
func diffStates(path string, before, after pathState) string {
	var out strings.Builder
	if before.Type != after.Type || before.Type != typeAbsent &&
		(before.Mode != after.Mode || before.UID != after.UID || before.GID != after.GID || before.Target != after.Target) {
		fmt.Fprintf(&out, "%s: %s -> %s\n", path, before, after)
	}
	if before.Type == typeFile || after.Type == typeFile {
		out.WriteString(unifiedDiff(path, string(before.data), string(after.data)))
	}
	return out.String()
}
