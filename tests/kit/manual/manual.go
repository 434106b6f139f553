// Package manual reads commands from the manual, so that a test runs them as they are printed.
package manual

import (
	"regexp"
	"strings"
	"testing"

	"pgha/docs"
)

var indentedBlock = regexp.MustCompile(`\n(\n+    .*)+`)

// Blocks returns the indented blocks of a page.
func Blocks(page string) (blocks []string) {
	for _, block := range indentedBlock.FindAllString(docs.Find(page), -1) {
		blocks = append(blocks, strings.TrimSpace(block))
	}
	return blocks
}

// Block returns the only indented block of a page that contains text.
func Block(t testing.TB, page, text string) string {
	t.Helper()
	var found []string
	for _, block := range Blocks(page) {
		if strings.Contains(block, text) {
			found = append(found, block)
		}
	}
	if len(found) != 1 {
		t.Fatalf("%s has %d blocks with %q, want one", page, len(found), text)
	}
	return found[0]
}
