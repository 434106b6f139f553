package bundle

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"path"
	"slices"
	"strings"
	"time"
)

const (
	// maxFile is the most that a file of the archive may hold, and maxPart all files
	// of one node, in bytes.
	maxFile = 24 << 20
	maxPart = 64 << 20
	// partIndex is the file in which a node's part says what is in it.
	partIndex = "index.json"
)

// Entry is a line of the index.
type Entry struct {
	Name string `json:"name"`
	What string `json:"what"`
	// Missing says why it could not be had; there is no such file then.
	Missing string `json:"missing,omitempty"`
}

// archive writes files to a compressed archive.
type archive struct {
	gz    *gzip.Writer
	tar   *tar.Writer
	dir   string // before every name
	hide  *redactor
	at    time.Time
	most  int            // bytes that a file may hold
	left  map[string]int // bytes that a part may still take
	index []Entry
	err   error // the first; nothing is written after it
}

func newArchive(w io.Writer, dir string, hide *redactor) *archive {
	gz := gzip.NewWriter(w)
	return &archive{gz: gz, tar: tar.NewWriter(gz), dir: dir, hide: hide, at: time.Now(), most: maxFile, left: map[string]int{}}
}

// add puts a file in, without its secrets and not longer than it may be.
func (a *archive) add(name, what string, data []byte) {
	part := strings.Split(name, "/")[0]
	if _, known := a.left[part]; !known {
		a.left[part] = maxPart
	}
	data = cut(a.hide.hide(cut(data, a.most)), min(a.most, a.left[part]))
	a.left[part] -= len(data)
	a.index = append(a.index, Entry{Name: name, What: what})
	a.put(name, data)
}

// miss notes what could not be had.
func (a *archive) miss(name, what string, err error) {
	why := string(a.hide.hide([]byte(strings.Join(strings.Fields(err.Error()), " "))))
	a.index = append(a.index, Entry{Name: name, What: what, Missing: why})
}

func (a *archive) put(name string, data []byte) {
	if a.err != nil {
		return
	}
	h := &tar.Header{Typeflag: tar.TypeReg, Name: path.Join(a.dir, name), Mode: 0o600, Size: int64(len(data)), ModTime: a.at}
	if a.err = a.tar.WriteHeader(h); a.err == nil {
		_, a.err = a.tar.Write(data)
	}
}

func (a *archive) close() error {
	return errors.Join(a.err, a.tar.Close(), a.gz.Close())
}

// cut keeps the end of a text that is longer than it may be, from a line's beginning.
func cut(data []byte, most int) []byte {
	if len(data) <= most {
		return data
	}
	const note = "(the beginning was left out: it is too long)\n"
	if most < len(note) {
		return nil
	}
	data = data[len(data)-(most-len(note)):]
	if _, rest, ok := bytes.Cut(data, []byte("\n")); ok {
		data = rest
	}
	return append([]byte(note), data...)
}

// adopt puts a node's part in, which that node has sent, under its name.
func (a *archive) adopt(node string, part io.Reader) error {
	gz, err := gzip.NewReader(part)
	if err != nil {
		return fmt.Errorf("read its part: %w", err)
	}
	r := tar.NewReader(io.LimitReader(gz, 2*maxPart))
	files := map[string][]byte{}
	for {
		h, err := r.Next()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return fmt.Errorf("read its part: %w", err)
		}
		name := path.Clean(h.Name)
		if h.Typeflag != tar.TypeReg || path.IsAbs(name) || strings.HasPrefix(name, "..") {
			continue
		}
		data, err := io.ReadAll(io.LimitReader(r, maxFile+1))
		if err != nil {
			return fmt.Errorf("read its part: %w", err)
		}
		files[name] = data
	}
	var index []Entry
	if err := json.Unmarshal(files[partIndex], &index); err != nil {
		return fmt.Errorf("read what its part holds: %w", err)
	}
	for _, e := range index {
		data, there := files[path.Clean(e.Name)]
		switch {
		case e.Missing != "":
			a.miss(node+"/"+e.Name, e.What, errors.New(e.Missing))
		case there:
			a.add(node+"/"+path.Clean(e.Name), e.What, data)
		}
	}
	return nil
}

// indexText is the index for people.
func indexText(head string, index []Entry) string {
	width := 0
	for _, e := range index {
		width = max(width, len(e.Name))
	}
	// The whole cluster first, then node by node.
	sorted := slices.Clone(index)
	slices.SortStableFunc(sorted, func(a, b Entry) int { return strings.Compare(group(a.Name), group(b.Name)) })
	var there, missing strings.Builder
	for _, e := range sorted {
		if e.Missing == "" {
			fmt.Fprintf(&there, "%-*s  %s\n", width, e.Name, e.What)
		} else {
			fmt.Fprintf(&missing, "%-*s  %s: %s\n", width, e.Name, e.What, e.Missing)
		}
	}
	if missing.Len() == 0 {
		missing.WriteString("nothing: everything could be had\n")
	}
	return head + "\nFILES\n" + there.String() + "\nMISSING\n" + missing.String()
}

// group is the node that a file is of, "" for the whole cluster.
func group(name string) string {
	node, _, ok := strings.Cut(name, "/")
	if !ok {
		return ""
	}
	return node
}
