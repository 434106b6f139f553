package main

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// commandMention is a pgha command line found in a document or message.
type commandMention struct {
	file string
	line int
	// words follow "pgha". In prose they may include the rest of the sentence.
	words []string
	prose bool
}

// dynamicValue stands for a value that is interpolated at run time.
const dynamicValue = "BLANK"

// collectMentions returns the commands mentioned in documents, alerts, web pages and string literals under root.
func collectMentions(t *testing.T, root string) []commandMention {
	t.Helper()
	readers := map[string]func(string) ([]commandMention, error){".md": scanMarkdown, ".go": scanGoFile}
	for _, ext := range []string{".yml", ".tmpl", ".html", ".js", ".json", ".py"} {
		readers[ext] = scanTextFile
	}
	var out []commandMention
	err := filepath.WalkDir(root, func(path string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		name := d.Name()
		if d.IsDir() {
			if path != root && strings.HasPrefix(name, ".") || slices.Contains([]string{"testdata", "bin", "tests", "lab"}, name) {
				return filepath.SkipDir
			}
			return nil
		}
		read := readers[filepath.Ext(name)]
		if read == nil || strings.HasSuffix(name, "_test.go") {
			return nil
		}
		found, err := read(path)
		for _, c := range found {
			c.file, _ = filepath.Rel(root, path)
			out = append(out, c)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return out
}

var codeSpanPattern = regexp.MustCompile("`([^`]+)`")

// scanMarkdown finds commands in code blocks and code spans.
func scanMarkdown(path string) ([]commandMention, error) {
	data, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	var out []commandMention
	var text strings.Builder // the document with code blocks blanked out
	fenced, block, list := false, false, false
	for i, line := range strings.Split(string(data), "\n") {
		trimmed := strings.TrimSpace(line)
		fence := strings.HasPrefix(trimmed, "```")
		if fence {
			fenced = !fenced
		}
		if trimmed != "" && trimmed == line {
			list = strings.ContainsAny(line[:1], "*-0123456789")
		}
		// Four spaces after an empty line start a code block, except inside a list.
		block = strings.HasPrefix(line, "    ") && !list && (block || strings.HasSuffix(text.String(), "\n\n"))
		if fence || fenced || block {
			out = append(out, scanShellLine(line, i+1)...)
			line = ""
		}
		text.WriteString(line + "\n")
	}
	for _, loc := range codeSpanPattern.FindAllStringSubmatchIndex(text.String(), -1) {
		if span := text.String()[loc[2]:loc[3]]; !strings.Contains(span, "\n\n") {
			out = append(out, scanShellLine(strings.ReplaceAll(span, "\n", " "), 1+strings.Count(text.String()[:loc[0]], "\n"))...)
		}
	}
	return out, nil
}

var (
	// leadingCommandPattern matches a command at the start of a line, after any prompt, sudo or ssh.
	leadingCommandPattern = regexp.MustCompile(`^\s*(?:[\w@~-]*[#$]\s+)?(?:sudo\s+|ssh\s+\S+\s+)*(?:[\w./]*/)?pgha\s+(.+)`)
	// inlineCommandPattern matches further commands on the line.
	inlineCommandPattern = regexp.MustCompile(`(?:[;&|(]|\bsudo|: )\s*pgha\s+([^)]+)`)
	shellWordPattern     = regexp.MustCompile(`(?:'[^']*'|"[^"]*"|[^\s'"])+`)
)

// scanShellLine finds commands in a line of shell input or program output.
func scanShellLine(line string, n int) []commandMention {
	var out []commandMention
	if m := leadingCommandPattern.FindStringSubmatch(line); m != nil {
		out = append(out, commandMention{line: n, words: splitShellWords(m[1])})
		line = line[len(line)-len(m[1]):]
	}
	for _, m := range inlineCommandPattern.FindAllStringSubmatch(line, -1) {
		out = append(out, commandMention{line: n, words: splitShellWords(m[1]), prose: true})
	}
	return out
}

// splitShellWords returns the words of the first command in s, without quotes or the markers for optional and repeated arguments.
func splitShellWords(s string) []string {
	var out []string
	for _, w := range shellWordPattern.FindAllString(s, -1) {
		if strings.ContainsAny(w[:1], "|>#;&<") {
			break
		}
		if w[0] != '\'' && w[0] != '"' && !strings.ContainsAny(w, `'"`) {
			w = strings.Trim(w, "[]")
			w, _, _ = strings.Cut(w, "|")
		}
		bare := strings.TrimRight(strings.NewReplacer("'", "", `"`, "").Replace(w), ";…]")
		bare = strings.TrimSuffix(bare, "...")
		if strings.HasSuffix(bare, "=") {
			bare += dynamicValue // profile=…
		}
		if bare != "" {
			out = append(out, bare)
		}
		if strings.HasSuffix(w, ";") {
			break
		}
	}
	return out
}

// scanTextFile finds commands in a file, treating each line as prose.
func scanTextFile(path string) ([]commandMention, error) {
	data, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	var out []commandMention
	for i, line := range strings.Split(string(data), "\n") {
		out = append(out, scanProse(line, i+1)...)
	}
	return out, nil
}

// scanGoFile finds commands in string literals, including concatenated literals.
func scanGoFile(path string) ([]commandMention, error) {
	fset := token.NewFileSet()
	file, err := parser.ParseFile(fset, path, nil, parser.SkipObjectResolution)
	if err != nil {
		return nil, err
	}
	var out []commandMention
	ast.Inspect(file, func(n ast.Node) bool {
		if _, isImport := n.(*ast.ImportSpec); isImport {
			return false
		}
		e, ok := n.(ast.Expr)
		if !ok {
			return true
		}
		text, ok := concatLiterals(e)
		if ok {
			out = append(out, scanProse(text, fset.Position(e.Pos()).Line)...)
		}
		return !ok
	})
	return out, nil
}

// concatLiterals evaluates a string concatenation, replacing non-literal operands with dynamicValue.
func concatLiterals(e ast.Expr) (string, bool) {
	switch x := e.(type) {
	case *ast.BasicLit:
		s, err := strconv.Unquote(x.Value)
		return s, err == nil && x.Kind == token.STRING
	case *ast.BinaryExpr:
		left, isLeft := concatLiterals(x.X)
		right, isRight := concatLiterals(x.Y)
		if !isLeft {
			left = dynamicValue
		}
		if !isRight {
			right = dynamicValue
		}
		return left + right, x.Op == token.ADD && (isLeft || isRight)
	}
	return "", false
}

var (
	proseCommandPattern  = regexp.MustCompile(`(?:^|[\s("'=>])pgha `)
	prosePhrasePattern   = regexp.MustCompile(`^` + proseWordPattern.String() + `(?: ` + proseWordPattern.String() + `)*`)
	proseWordPattern     = regexp.MustCompile(`(?:'[^']*'|"[^"]*"|[^\s"'()<>|]+)`)
	formatVerbPattern    = regexp.MustCompile(`%(?:\[\d+\])?[-+#0]*[\d.]*[a-zA-Z]`)
	dynamicSuffixPattern = regexp.MustCompile(`^([a-z-]+)` + dynamicValue + `$`) // "pgha rotate ca" + flag
)

// scanProse finds possible commands in running text.
func scanProse(text string, n int) []commandMention {
	if strings.Contains(text, "\x00") {
		return nil
	}
	text = formatVerbPattern.ReplaceAllString(text, dynamicValue)
	var out []commandMention
	for _, loc := range proseCommandPattern.FindAllStringIndex(text, -1) {
		c := commandMention{line: n, prose: true}
		for _, w := range proseWordPattern.FindAllString(prosePhrasePattern.FindString(text[loc[1]:]), -1) {
			bare := strings.TrimRight(strings.Trim(w, `'"[]`), ".,:;!?…")
			if strings.HasSuffix(bare, "=") {
				bare += dynamicValue
			}
			if bare != "" {
				c.words = append(c.words, dynamicSuffixPattern.ReplaceAllString(bare, "$1"))
			}
			if strings.ContainsAny(w[len(w)-1:], ".,:;!?") {
				break // punctuation ends the command
			}
		}
		out = append(out, c)
	}
	return out
}
