package harden

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io/fs"
	"regexp"
	"slices"
	"strings"
)

// pathItem is an item that changes a path. edit is a pure function of its arguments.
type pathItem interface {
	Item
	path(h *Host) (string, error)
	edit(h *Host, from pathState) (pathState, error)
	service() *Service
}

// inspectPath resolves path and passes its state to inspect.
func inspectPath(h *Host, path string, inspect func(pathState) (string, bool)) (string, bool, error) {
	resolved, err := h.resolveLinks(path)
	if err != nil {
		return "", false, err
	}
	s, err := h.readState(resolved)
	if err != nil {
		return "", false, err
	}
	found, ok := inspect(s)
	return found, ok, nil
}

// File is a file that pgha owns entirely. It replaces an existing file or symlink.
type File struct {
	Path    string
	Content string
	Mode    fs.FileMode // 0 is 0644
	Group   string      // "" is root
	Service *Service
}

// Key implements Item.
func (f File) Key() string { return "path " + f.Path }

// Wanted implements Item.
func (f File) Wanted() string { return f.Path + " is managed by pgha" }

// Inspect implements Item.
func (f File) Inspect(_ context.Context, h *Host) (string, bool, error) {
	s, err := h.readState(f.Path)
	if err != nil {
		return "", false, err
	}
	want, err := f.edit(h, s)
	if err != nil {
		return "", false, err
	}
	switch {
	case s.equal(want):
		return f.Path + " is managed by pgha", true, nil
	case s.Type == typeFile && s.Sum == want.Sum:
		return fmt.Sprintf("%s is a %s", f.Path, s), false, nil
	case s.Type == typeAbsent:
		return "no " + f.Path, false, nil
	}
	return f.Path + " has different content", false, nil
}

//nolint:unparam // as pathItem has it
func (f File) path(*Host) (string, error) { return f.Path, nil }
func (f File) service() *Service          { return f.Service }

func (f File) edit(h *Host, _ pathState) (pathState, error) {
	s := pathState{Type: typeFile, Mode: modeBits(cmp.Or(f.Mode, 0o644))}.withData([]byte(f.Content))
	if f.Group != "" {
		_, gid, err := h.lookupIDs("", f.Group)
		if err != nil {
			return pathState{}, err
		}
		s.GID = gid
	}
	return s, nil
}

// Absent is a path that must not exist. Directories are not removed.
type Absent struct {
	Path    string
	Service *Service
}

// Key implements Item.
func (a Absent) Key() string { return "path " + a.Path }

// Wanted implements Item.
func (a Absent) Wanted() string { return "no " + a.Path }

// Inspect implements Item.
func (a Absent) Inspect(_ context.Context, h *Host) (string, bool, error) {
	s, err := h.readState(a.Path)
	if err != nil {
		return "", false, err
	}
	if s.Type == typeAbsent {
		return "no " + a.Path, true, nil
	}
	return "found " + a.Path, false, nil
}

//nolint:unparam // as pathItem has it
func (a Absent) path(*Host) (string, error) { return a.Path, nil }
func (a Absent) service() *Service          { return a.Service }

func (a Absent) edit(_ *Host, from pathState) (pathState, error) {
	if from.Type == typeDir {
		return pathState{}, fmt.Errorf("%s is a directory: check its contents and move it away", a.Path)
	}
	return pathState{Type: typeAbsent}, nil
}

// Mode limits the permissions and sets the owner of a path, if it exists. A mode stricter than Max is kept.
type Mode struct {
	Path    string
	Max     fs.FileMode // permission bits that are allowed
	Owner   string      // "" any
	Group   string      // "" any
	Service *Service
}

// Key implements Item.
func (m Mode) Key() string { return "path " + m.Path }

// Wanted implements Item.
func (m Mode) Wanted() string {
	text := fmt.Sprintf("%s allows at most %04o", m.Path, modeBits(m.Max))
	if m.Owner != "" || m.Group != "" {
		text += fmt.Sprintf(" and belongs to %s:%s", m.Owner, m.Group)
	}
	return text
}

// Inspect implements Item.
func (m Mode) Inspect(_ context.Context, h *Host) (string, bool, error) {
	resolved, err := h.resolveLinks(m.Path)
	if err != nil {
		return "", false, err
	}
	s, err := h.readState(resolved)
	if err != nil || s.Type == typeAbsent {
		return "no " + m.Path, err == nil, err
	}
	want, err := m.edit(h, s)
	if err != nil {
		return "", false, err
	}
	return fmt.Sprintf("%s has mode %04o and owner %d:%d", m.Path, s.Mode, s.UID, s.GID), s.equal(want), nil
}

func (m Mode) path(h *Host) (string, error) { return h.resolveLinks(m.Path) }
func (m Mode) service() *Service            { return m.Service }

func (m Mode) edit(h *Host, from pathState) (pathState, error) {
	if from.Type == typeAbsent {
		return from, nil
	}
	from.Mode &= modeBits(m.Max)
	uid, gid, err := h.lookupIDs(m.Owner, m.Group)
	if err != nil {
		return pathState{}, err
	}
	if uid >= 0 {
		from.UID = uid
	}
	if gid >= 0 {
		from.GID = gid
	}
	return from, nil
}

// Block puts lines between "# BEGIN pgha" and "# END pgha" in a file. Rules that name the same file share its block, with the
// lines in rule order. A missing file is created with only the block, which lets several rules share a drop-in.
type Block struct {
	Path  string
	Lines []string
	Top   bool // put the block first instead of last
	// Replaces, if not nil, comments out matching lines outside the block, up to the first line that matches Until.
	Replaces *regexp.Regexp
	Until    *regexp.Regexp
	Mode     fs.FileMode // for a new file; 0 is 0644
	Service  *Service
}

const (
	blockBegin    = "# BEGIN pgha"
	blockEnd      = "# END pgha"
	blockNote     = "# Written by pgha harden; pgha harden revert takes it out."
	commentPrefix = "# pgha harden: "
)

// Key implements Item.
func (b Block) Key() string { return "path " + b.Path }

// Wanted implements Item.
func (b Block) Wanted() string { return b.Path + " has: " + strings.Join(b.Lines, " | ") }

// Inspect implements Item.
func (b Block) Inspect(_ context.Context, h *Host) (string, bool, error) {
	return inspectPath(h, b.Path, func(s pathState) (string, bool) {
		if s.Type == typeAbsent {
			return "no " + b.Path, false
		}
		rest, block := splitBlock(s.data)
		for _, line := range b.Lines {
			if !slices.Contains(block, line) {
				return fmt.Sprintf("%s lacks: %s", b.Path, line), false
			}
		}
		if i := nextMatch(rest, 0, b.Replaces, b.Until); i >= 0 {
			return fmt.Sprintf("%s has: %s", b.Path, strings.TrimSpace(rest[i])), false
		}
		return b.Wanted(), true
	})
}

func (b Block) path(h *Host) (string, error) { return h.resolveLinks(b.Path) }
func (b Block) service() *Service            { return b.Service }

// fileOrEmpty returns from or, if it is absent, an empty file with the given mode (0 is 0644).
func fileOrEmpty(path string, from pathState, mode fs.FileMode) (pathState, error) {
	switch from.Type {
	case typeAbsent:
		return pathState{Type: typeFile, Mode: modeBits(cmp.Or(mode, 0o644))}, nil
	case typeDir:
		return pathState{}, fmt.Errorf("%s is a directory: move it away", path)
	}
	return from, nil
}

func (b Block) edit(_ *Host, from pathState) (pathState, error) {
	from, err := fileOrEmpty(b.Path, from, b.Mode)
	if err != nil {
		return pathState{}, err
	}
	rest, block := splitBlock(from.data)
	for _, line := range b.Lines {
		if !slices.Contains(block, line) {
			block = append(block, line)
		}
	}
	commentOut(rest, b.Replaces, b.Until)
	return from.withData(joinBlock(rest, block, b.Top)), nil
}

// nextMatch returns the index of the first matching line at or after from, or -1. It stops at a line that matches until. A nil
// pattern matches nothing.
func nextMatch(lines []string, from int, match, until *regexp.Regexp) int {
	for i, line := range lines {
		if until != nil && until.MatchString(line) {
			break
		}
		if i >= from && match != nil && match.MatchString(line) {
			return i
		}
	}
	return -1
}

func commentOut(lines []string, match, until *regexp.Regexp) {
	for i := nextMatch(lines, 0, match, until); i >= 0; i = nextMatch(lines, i+1, match, until) {
		lines[i] = commentPrefix + lines[i]
	}
}

// CommentOut comments out the matching lines of a file. A missing file is compliant.
type CommentOut struct {
	Path    string
	Match   *regexp.Regexp // must not match a comment
	Service *Service
}

// Key implements Item.
func (c CommentOut) Key() string { return "path " + c.Path }

// Wanted implements Item.
func (c CommentOut) Wanted() string { return c.Path + " has no line matching " + c.Match.String() }

// Inspect implements Item.
func (c CommentOut) Inspect(_ context.Context, h *Host) (string, bool, error) {
	return inspectPath(h, c.Path, func(s pathState) (string, bool) {
		lines := splitLines(s.data)
		if i := nextMatch(lines, 0, c.Match, nil); i >= 0 {
			return fmt.Sprintf("%s has: %s", c.Path, strings.TrimSpace(lines[i])), false
		}
		return c.Wanted(), true
	})
}

func (c CommentOut) path(h *Host) (string, error) { return h.resolveLinks(c.Path) }
func (c CommentOut) service() *Service            { return c.Service }

//nolint:unparam // as pathItem has it
func (c CommentOut) edit(_ *Host, from pathState) (pathState, error) {
	if from.Type != typeFile {
		return from, nil
	}
	lines := splitLines(from.data)
	if nextMatch(lines, 0, c.Match, nil) < 0 {
		return from, nil
	}
	commentOut(lines, c.Match, nil)
	return from.withData([]byte(strings.Join(lines, "\n") + "\n")), nil
}

// splitBlock returns the lines outside and inside the block.
func splitBlock(data []byte) (rest, block []string) {
	inside := false
	for _, line := range splitLines(data) {
		switch {
		case line == blockBegin:
			inside = true
		case line == blockEnd:
			inside = false
		case !inside:
			rest = append(rest, line)
		case line != blockNote:
			block = append(block, line)
		}
	}
	return rest, block
}

func joinBlock(rest, block []string, top bool) []byte {
	lines := slices.Concat([]string{blockBegin, blockNote}, block, []string{blockEnd})
	if top {
		lines = append(lines, rest...)
	} else {
		lines = append(slices.Clip(rest), lines...)
	}
	return []byte(strings.Join(lines, "\n") + "\n")
}

// withoutBlock removes pgha's block and restores the lines that pgha commented out.
func (s pathState) withoutBlock() pathState {
	if s.Type != typeFile {
		return s
	}
	rest, _ := splitBlock(s.data)
	for i, line := range rest {
		rest[i] = strings.TrimPrefix(line, commentPrefix)
	}
	text := strings.Join(rest, "\n")
	if len(rest) > 0 && bytes.HasSuffix(s.data, []byte("\n")) {
		text += "\n"
	}
	return s.withData([]byte(text))
}

// Setting is a key's value in a file such as login.defs, where the last assignment wins. The edit rewrites that assignment, or
// adds a line after a commented-out example or at the end.
type Setting struct {
	Path    string
	Section string // INI section without brackets, if any
	Name    string // the key
	Value   string
	Sep     string            // separator to write: space, tab, "=" or " = "
	OK      func(string) bool // optional: accepts and keeps other values
	Mode    fs.FileMode       // for a new file; 0 is 0644
	Service *Service
}

// Key implements Item.
func (s Setting) Key() string { return "path " + s.Path }

// Wanted implements Item.
func (s Setting) Wanted() string { return fmt.Sprintf("%s: %s%s%s", s.Path, s.Name, s.Sep, s.Value) }

// Inspect implements Item.
func (s Setting) Inspect(_ context.Context, h *Host) (string, bool, error) {
	return inspectPath(h, s.Path, func(state pathState) (string, bool) {
		value, ok := s.lookup(state.data)
		if !ok {
			return fmt.Sprintf("%s does not set %s", s.Path, s.Name), false
		}
		return fmt.Sprintf("%s: %s%s%s", s.Path, s.Name, s.Sep, value), s.accepts(value)
	})
}

// lookup returns the key's value in data, and whether it is set.
func (s Setting) lookup(data []byte) (value string, ok bool) {
	lines := splitLines(data)
	set, _, _ := s.scan(lines)
	if set < 0 {
		return "", false
	}
	return s.parseLine(strings.TrimSpace(lines[set]))
}

func (s Setting) accepts(value string) bool {
	return value == s.Value || s.OK != nil && s.OK(value)
}

// scan returns the indexes of the key's last assignment and last commented-out example (-1 if none), and the end of the section
// (-1 if it is missing).
func (s Setting) scan(lines []string) (set, example, end int) {
	set, example, end = -1, -1, len(lines)
	inSection := s.Section == ""
	if !inSection {
		end = -1
	}
	for i, line := range lines {
		text := strings.TrimSpace(line)
		if s.Section != "" && strings.HasPrefix(text, "[") {
			if inSection {
				end = i
			}
			inSection = text == "["+s.Section+"]"
			if inSection {
				end = len(lines)
			}
			continue
		}
		if !inSection {
			continue
		}
		if _, ok := s.parseLine(text); ok {
			set = i
		} else if comment, isComment := strings.CutPrefix(text, "#"); isComment {
			if _, ok := s.parseLine(strings.TrimSpace(comment)); ok {
				example = i
			}
		}
	}
	return set, example, end
}

// parseLine returns the value if line assigns the key.
func (s Setting) parseLine(line string) (string, bool) {
	rest, ok := strings.CutPrefix(line, s.Name)
	if !ok || rest != "" && !strings.ContainsAny(rest[:1], " \t=") {
		return "", false
	}
	rest = strings.TrimSpace(rest)
	if strings.TrimSpace(s.Sep) == "=" {
		if rest, ok = strings.CutPrefix(rest, "="); !ok {
			return "", false
		}
	}
	return strings.TrimSpace(rest), true
}

func splitLines(data []byte) []string {
	if len(data) == 0 {
		return nil
	}
	return strings.Split(strings.TrimSuffix(string(data), "\n"), "\n")
}

func (s Setting) edit(_ *Host, from pathState) (pathState, error) {
	from, err := fileOrEmpty(s.Path, from, s.Mode)
	if err != nil {
		return pathState{}, err
	}
	lines := splitLines(from.data)
	line := s.Name + s.Sep + s.Value
	set, example, end := s.scan(lines)
	switch {
	case set >= 0:
		if value, _ := s.parseLine(strings.TrimSpace(lines[set])); s.accepts(value) {
			return from, nil
		}
		lines[set] = line
	case example >= 0:
		lines = slices.Insert(lines, example+1, line)
	case end < 0:
		lines = append(lines, "["+s.Section+"]", line)
	default:
		lines = slices.Insert(lines, end, line)
	}
	return from.withData([]byte(strings.Join(lines, "\n") + "\n")), nil
}

func (s Setting) path(h *Host) (string, error) { return h.resolveLinks(s.Path) }
func (s Setting) service() *Service            { return s.Service }
