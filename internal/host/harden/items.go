package harden

import (
	"bytes"
	"context"
	"fmt"
	"io/fs"
	"regexp"
	"slices"
	"strings"
)

// pathItem is an item that changes what is at a path. edit is pure: what the path
// becomes depends on what it is given alone.
type pathItem interface {
	Item
	path(h *Host) (string, error)
	edit(h *Host, from pathState) (pathState, error)
	service() *Service
}

// editable is the path that an edit changes: where links lead.
func editable(h *Host, path string) (string, error) { return h.resolve(path) }

// foundAt looks at the path of an item with a function that reads its state.
func foundAt(h *Host, path string, look func(pathState) (string, bool)) (string, bool, error) {
	real, err := h.resolve(path)
	if err != nil {
		return "", false, err
	}
	s, err := h.path(real)
	if err != nil {
		return "", false, err
	}
	found, ok := look(s)
	return found, ok, nil
}

// File is a whole file that is ours. What is at its path gives way, a link too.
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
func (f File) Wanted() string { return f.Path + " is pgha's" }

// Found implements Item.
func (f File) Found(_ context.Context, h *Host) (string, bool, error) {
	s, err := h.path(f.Path)
	if err != nil {
		return "", false, err
	}
	want, err := f.edit(h, s)
	if err != nil {
		return "", false, err
	}
	switch {
	case s.same(want):
		return f.Path + " is pgha's", true, nil
	case s.Type == file && s.Sum == want.Sum:
		return fmt.Sprintf("%s is a %s", f.Path, s), false, nil
	case s.Type == absent:
		return "no " + f.Path, false, nil
	}
	return f.Path + " has other content", false, nil
}

//nolint:unparam // as pathItem has it
func (f File) path(*Host) (string, error) { return f.Path, nil }
func (f File) service() *Service          { return f.Service }

func (f File) edit(h *Host, _ pathState) (pathState, error) {
	mode := f.Mode
	if mode == 0 {
		mode = 0o644
	}
	s := pathState{Type: file, Mode: modeBits(mode)}.withData([]byte(f.Content))
	if f.Group != "" {
		_, gid, err := h.ids("", f.Group)
		if err != nil {
			return pathState{}, err
		}
		s.GID = gid
	}
	return s, nil
}

// Absent is a path at which there must be nothing. It does not remove directories.
type Absent struct {
	Path    string
	Service *Service
}

// Key implements Item.
func (a Absent) Key() string { return "path " + a.Path }

// Wanted implements Item.
func (a Absent) Wanted() string { return "no " + a.Path }

// Found implements Item.
func (a Absent) Found(_ context.Context, h *Host) (string, bool, error) {
	s, err := h.path(a.Path)
	if err != nil {
		return "", false, err
	}
	if s.Type == absent {
		return "no " + a.Path, true, nil
	}
	return "there is " + a.Path, false, nil
}

//nolint:unparam // as pathItem has it
func (a Absent) path(*Host) (string, error) { return a.Path, nil }
func (a Absent) service() *Service          { return a.Service }

func (a Absent) edit(_ *Host, from pathState) (pathState, error) {
	if from.Type == dir {
		return pathState{}, fmt.Errorf("%s is a directory: look at what is in it and move it away", a.Path)
	}
	return pathState{Type: absent}, nil
}

// Mode is the mode and the owner of a path that exists; where there is none, all
// is well. A mode that allows less than Max is kept.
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

// Found implements Item.
func (m Mode) Found(_ context.Context, h *Host) (string, bool, error) {
	real, err := h.resolve(m.Path)
	if err != nil {
		return "", false, err
	}
	s, err := h.path(real)
	if err != nil || s.Type == absent {
		return "no " + m.Path, err == nil, err
	}
	want, err := m.edit(h, s)
	if err != nil {
		return "", false, err
	}
	return fmt.Sprintf("%s has mode %04o and owner %d:%d", m.Path, s.Mode, s.UID, s.GID), s.same(want), nil
}

func (m Mode) path(h *Host) (string, error) { return editable(h, m.Path) }
func (m Mode) service() *Service            { return m.Service }

func (m Mode) edit(h *Host, from pathState) (pathState, error) {
	if from.Type == absent {
		return from, nil
	}
	from.Mode &= modeBits(m.Max)
	uid, gid, err := h.ids(m.Owner, m.Group)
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

// Block puts lines between "# BEGIN pgha" and "# END pgha" of a file. Rules that
// name the same file share its block; the lines are in the order of the rules. A
// file that is not there is made of the block alone, which is how to write a
// drop-in that several rules share.
type Block struct {
	Path  string
	Lines []string
	Top   bool // the block leads the file; else it ends it
	// Replaces, if not nil, turns lines outside of the block that match into
	// comments, up to the first that matches Until.
	Replaces *regexp.Regexp
	Until    *regexp.Regexp
	Mode     fs.FileMode // of a file that is made; 0 is 0644
	Service  *Service
}

const (
	blockBegin = "# BEGIN pgha"
	blockEnd   = "# END pgha"
	blockNote  = "# Written by pgha harden; pgha harden revert takes it out."
	replaced   = "# pgha harden: "
)

// Key implements Item.
func (b Block) Key() string { return "path " + b.Path }

// Wanted implements Item.
func (b Block) Wanted() string { return b.Path + " has: " + strings.Join(b.Lines, " | ") }

// Found implements Item.
func (b Block) Found(_ context.Context, h *Host) (string, bool, error) {
	return foundAt(h, b.Path, func(s pathState) (string, bool) {
		if s.Type == absent {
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

func (b Block) path(h *Host) (string, error) { return editable(h, b.Path) }
func (b Block) service() *Service            { return b.Service }

// asFile is a file to edit: an empty one of that mode (0: 0644) where there is none.
func asFile(path string, from pathState, mode fs.FileMode) (pathState, error) {
	switch from.Type {
	case absent:
		if mode == 0 {
			mode = 0o644
		}
		return pathState{Type: file, Mode: modeBits(mode)}, nil
	case dir:
		return pathState{}, fmt.Errorf("%s is a directory: move it away", path)
	}
	return from, nil
}

func (b Block) edit(_ *Host, from pathState) (pathState, error) {
	from, err := asFile(b.Path, from, b.Mode)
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

// nextMatch returns the first line at or after from that matches, and is not
// behind one that matches until; -1 for none. Nil matches nothing.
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
		lines[i] = replaced + lines[i]
	}
}

// Comment turns the lines of a file that match into comments. A file that is not
// there is as wanted.
type Comment struct {
	Path    string
	Match   *regexp.Regexp // must not match a comment
	Service *Service
}

// Key implements Item.
func (c Comment) Key() string { return "path " + c.Path }

// Wanted implements Item.
func (c Comment) Wanted() string { return c.Path + " has no line like " + c.Match.String() }

// Found implements Item.
func (c Comment) Found(_ context.Context, h *Host) (string, bool, error) {
	return foundAt(h, c.Path, func(s pathState) (string, bool) {
		lines := splitLines(s.data)
		if i := nextMatch(lines, 0, c.Match, nil); i >= 0 {
			return fmt.Sprintf("%s has: %s", c.Path, strings.TrimSpace(lines[i])), false
		}
		return c.Wanted(), true
	})
}

func (c Comment) path(h *Host) (string, error) { return editable(h, c.Path) }
func (c Comment) service() *Service            { return c.Service }

//nolint:unparam // as pathItem has it
func (c Comment) edit(_ *Host, from pathState) (pathState, error) {
	if from.Type != file {
		return from, nil
	}
	lines := splitLines(from.data)
	if nextMatch(lines, 0, c.Match, nil) < 0 {
		return from, nil
	}
	commentOut(lines, c.Match, nil)
	return from.withData([]byte(strings.Join(lines, "\n") + "\n")), nil
}

// splitBlock returns the lines outside of the block and those inside.
func splitBlock(data []byte) (rest, block []string) {
	if len(data) == 0 {
		return nil, nil
	}
	inside := false
	for line := range strings.SplitSeq(strings.TrimSuffix(string(data), "\n"), "\n") {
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
	whole := slices.Concat([]string{blockBegin, blockNote}, block, []string{blockEnd})
	if top {
		whole = append(whole, rest...)
	} else {
		whole = append(slices.Clip(rest), whole...)
	}
	return []byte(strings.Join(whole, "\n") + "\n")
}

// bare is a file without the block, and with what blocks have replaced.
func (s pathState) bare() pathState {
	if s.Type != file {
		return s
	}
	rest, _ := splitBlock(s.data)
	for i, line := range rest {
		rest[i] = strings.TrimPrefix(line, replaced)
	}
	text := strings.Join(rest, "\n")
	if len(rest) > 0 && bytes.HasSuffix(s.data, []byte("\n")) {
		text += "\n"
	}
	return s.withData([]byte(text))
}

// Setting is the value of a key in a file of keys and values, as login.defs. The
// last line that sets it counts; the edit rewrites that one, or the comment that
// shows it, or adds it at the end.
type Setting struct {
	Path    string
	Section string // "[…]" of an ini file, without brackets; "" for a file without
	Name    string // the key
	Value   string
	Sep     string            // written between them: " ", "\t", "=" or " = "; read is any of these
	OK      func(string) bool // whether another value is as good, which is kept then; nil: none is
	Mode    fs.FileMode       // of a file that is made; 0 is 0644
	Service *Service
}

// Key implements Item.
func (s Setting) Key() string { return "path " + s.Path }

// Wanted implements Item.
func (s Setting) Wanted() string { return fmt.Sprintf("%s: %s%s%s", s.Path, s.Name, s.Sep, s.Value) }

// Found implements Item.
func (s Setting) Found(_ context.Context, h *Host) (string, bool, error) {
	return foundAt(h, s.Path, func(state pathState) (string, bool) {
		value, ok := s.in(state.data)
		if !ok {
			return fmt.Sprintf("%s does not set %s", s.Path, s.Name), false
		}
		return fmt.Sprintf("%s: %s%s%s", s.Path, s.Name, s.Sep, value), s.good(value)
	})
}

// in returns the value that a file's content gives to the key; ok is false for none.
func (s Setting) in(data []byte) (value string, ok bool) {
	lines := splitLines(data)
	set, _, _, _ := s.scan(lines)
	if set < 0 {
		return "", false
	}
	return s.value(strings.TrimSpace(lines[set]))
}

func (s Setting) good(value string) bool {
	return value == s.Value || s.OK != nil && s.OK(value)
}

// scan finds the line that sets the key (-1: none), the last comment that shows
// how, where the section ends, and whether there is the section.
func (s Setting) scan(lines []string) (set, example, end int, section bool) {
	set, example, end = -1, -1, len(lines)
	section = s.Section == ""
	in := section
	for i, line := range lines {
		text := strings.TrimSpace(line)
		if s.Section != "" && strings.HasPrefix(text, "[") {
			if in {
				end = i
			}
			in = text == "["+s.Section+"]"
			if in {
				section, end = true, len(lines)
			}
			continue
		}
		if !in {
			continue
		}
		if _, ok := s.value(text); ok {
			set = i
		} else if comment, is := strings.CutPrefix(text, "#"); is {
			if _, ok := s.value(strings.TrimSpace(comment)); ok {
				example = i
			}
		}
	}
	return set, example, end, section
}

// value returns the value that a line gives to the key.
func (s Setting) value(line string) (string, bool) {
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
	from, err := asFile(s.Path, from, s.Mode)
	if err != nil {
		return pathState{}, err
	}
	lines := splitLines(from.data)
	line := s.Name + s.Sep + s.Value
	set, example, end, section := s.scan(lines)
	switch {
	case set >= 0:
		if value, _ := s.value(strings.TrimSpace(lines[set])); s.good(value) {
			return from, nil
		}
		lines[set] = line
	case example >= 0:
		lines = slices.Insert(lines, example+1, line)
	case !section:
		lines = append(lines, "["+s.Section+"]", line)
	default:
		lines = slices.Insert(lines, end, line)
	}
	var out bytes.Buffer
	for _, l := range lines {
		out.WriteString(l + "\n")
	}
	return from.withData(out.Bytes()), nil
}

func (s Setting) path(h *Host) (string, error) { return editable(h, s.Path) }
func (s Setting) service() *Service            { return s.Service }
