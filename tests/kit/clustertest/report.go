package clustertest

import (
	"archive/tar"
	"compress/gzip"
	"errors"
	"io"
	"os"
	"path"
	"strings"
	"testing"
)

// SupportBundle runs pgha report on a node and returns the archive's files.
func (c *Cluster) SupportBundle(t *testing.T, host string, args ...string) map[string]string {
	t.Helper()
	const file = "/var/log/pgha/report.tar.gz"
	c.MustRun(t, host, append([]string{"report", "--output", file}, args...)...)
	name := c.Host(host).Path(file)
	f, err := os.Open(name)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = f.Close() }()
	if st, err := f.Stat(); err != nil || st.Mode().Perm() != 0o600 || st.Size() > 64<<20 {
		t.Errorf("the report has mode %v and %d bytes, %v", st.Mode(), st.Size(), err)
	}
	gz, err := gzip.NewReader(f)
	if err != nil {
		t.Fatal(err)
	}
	files := map[string]string{}
	for r := tar.NewReader(gz); ; {
		h, err := r.Next()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			t.Fatal(err)
		}
		text, err := io.ReadAll(r)
		if err != nil {
			t.Fatal(err)
		}
		_, relPath, _ := strings.Cut(path.Clean(h.Name), "/") // strip the top-level directory
		files[relPath] = string(text)
	}
	if err := os.Remove(name); err != nil {
		t.Fatal(err)
	}
	return files
}
