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
	// maxFileSize limits each file, and maxNodeSize all files of a node, in bytes.
	maxFileSize = 24 << 20
	maxNodeSize = 64 << 20
	// nodeIndexFile lists the contents of a node archive.
	nodeIndexFile = "index.json"
)

// Entry is a file in the index, with its description.
type Entry struct {
	Name string `json:"name"`
	What string `json:"what"`
	// Missing is the reason that the file could not be collected, if it is absent.
	Missing string `json:"missing,omitempty"`
}

// archive writes files to a compressed archive.
type archive struct {
	gz        *gzip.Writer
	tar       *tar.Writer
	dir       string // prefix of every name
	redactor  *redactor
	modTime   time.Time
	fileLimit int            // in bytes
	budget    map[string]int // remaining bytes by node
	index     []Entry
	err       error // first error; stops all writes
}

func newArchive(w io.Writer, dir string, red *redactor) *archive {
	gz := gzip.NewWriter(w)
	return &archive{gz: gz, tar: tar.NewWriter(gz), dir: dir, redactor: red,
		modTime: time.Now(), fileLimit: maxFileSize, budget: map[string]int{}}
}

// add redacts and truncates a file, then writes and indexes it.
func (a *archive) add(name, description string, data []byte) {
	node := strings.Split(name, "/")[0]
	if _, known := a.budget[node]; !known {
		a.budget[node] = maxNodeSize
	}
	data = keepTail(omitRows(name, a.redactor.redact(keepTail(data, a.fileLimit))), min(a.fileLimit, a.budget[node]))
	a.budget[node] -= len(data)
	a.index = append(a.index, Entry{Name: name, What: description})
	a.writeRaw(name, data)
}

// addMissing indexes a file that could not be collected.
func (a *archive) addMissing(name, description string, err error) {
	reason := string(a.redactor.redact([]byte(strings.Join(strings.Fields(err.Error()), " "))))
	a.index = append(a.index, Entry{Name: name, What: description, Missing: reason})
}

func (a *archive) writeRaw(name string, data []byte) {
	if a.err != nil {
		return
	}
	h := &tar.Header{Typeflag: tar.TypeReg, Name: path.Join(a.dir, name), Mode: 0o600, Size: int64(len(data)), ModTime: a.modTime}
	a.err = a.tar.WriteHeader(h)
	if a.err == nil {
		_, a.err = a.tar.Write(data)
	}
}

func (a *archive) close() error {
	return errors.Join(a.err, a.tar.Close(), a.gz.Close())
}

// keepTail truncates data to at most its last limit bytes, starting at a line boundary.
func keepTail(data []byte, limit int) []byte {
	if len(data) <= limit {
		return data
	}
	const note = "(the beginning was left out: file too long)\n"
	if limit < len(note) {
		return nil
	}
	data = data[len(data)-(limit-len(note)):]
	if _, rest, ok := bytes.Cut(data, []byte("\n")); ok {
		data = rest
	}
	return append([]byte(note), data...)
}

// mergeNode adds the files of a received node archive under the node's name.
func (a *archive) mergeNode(node string, src io.Reader) error {
	gz, err := gzip.NewReader(src)
	if err != nil {
		return fmt.Errorf("read the node's archive: %w", err)
	}
	r := tar.NewReader(io.LimitReader(gz, 2*maxNodeSize))
	files := map[string][]byte{}
	for {
		h, err := r.Next()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return fmt.Errorf("read the node's archive: %w", err)
		}
		name := path.Clean(h.Name)
		if h.Typeflag != tar.TypeReg || path.IsAbs(name) || strings.HasPrefix(name, "..") {
			continue
		}
		data, err := io.ReadAll(io.LimitReader(r, maxFileSize+1))
		if err != nil {
			return fmt.Errorf("read the node's archive: %w", err)
		}
		files[name] = data
	}
	var index []Entry
	if err := json.Unmarshal(files[nodeIndexFile], &index); err != nil {
		return fmt.Errorf("read the index of the node's archive: %w", err)
	}
	for _, e := range index {
		data, present := files[path.Clean(e.Name)]
		switch {
		case e.Missing != "":
			a.addMissing(node+"/"+e.Name, e.What, errors.New(e.Missing))
		case present:
			a.add(node+"/"+path.Clean(e.Name), e.What, data)
		}
	}
	return nil
}

// formatIndex renders the human-readable index.
func formatIndex(head string, index []Entry) string {
	width := 0
	for _, e := range index {
		width = max(width, len(e.Name))
	}
	// Cluster-wide files first, then by node.
	sorted := slices.Clone(index)
	slices.SortStableFunc(sorted, func(a, b Entry) int { return strings.Compare(nodeName(a.Name), nodeName(b.Name)) })
	var present, missing strings.Builder
	for _, e := range sorted {
		if e.Missing == "" {
			fmt.Fprintf(&present, "%-*s  %s\n", width, e.Name, e.What)
		} else {
			fmt.Fprintf(&missing, "%-*s  %s: %s\n", width, e.Name, e.What, e.Missing)
		}
	}
	if missing.Len() == 0 {
		missing.WriteString("nothing: all files were collected\n")
	}
	return head + "\nFILES\n" + present.String() + "\nMISSING\n" + missing.String()
}

// nodeName returns the node that a file belongs to, or "" for a cluster-wide file.
func nodeName(name string) string {
	node, _, ok := strings.Cut(name, "/")
	if !ok {
		return ""
	}
	return node
}
