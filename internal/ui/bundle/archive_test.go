package bundle

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"encoding/json"
	"errors"
	"io"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

// unpack returns the files of an archive.
func unpack(t *testing.T, data []byte) map[string]string {
	t.Helper()
	gz, err := gzip.NewReader(bytes.NewReader(data))
	if err != nil {
		t.Fatal(err)
	}
	out := map[string]string{}
	for r := tar.NewReader(gz); ; {
		h, err := r.Next()
		if errors.Is(err, io.EOF) {
			return out
		}
		if err != nil {
			t.Fatal(err)
		}
		text, err := io.ReadAll(r)
		if err != nil {
			t.Fatal(err)
		}
		out[h.Name] = string(text)
	}
}

func TestMergeNode(t *testing.T) {
	none := newRedactor(nil)
	var nodeArchive bytes.Buffer
	p := newArchive(&nodeArchive, "", none)
	p.add("a.txt", "an a", []byte("hello 0123456789abcdef"))
	p.writeRaw("../../etc/passwd", []byte("root"))
	p.writeRaw("unannounced", []byte("x"))
	p.addMissing("b.txt", "a b", errors.New("no\nb"))
	index, err := json.Marshal(append(p.index, Entry{Name: "../../etc/passwd"}))
	if err != nil {
		t.Fatal(err)
	}
	p.writeRaw(nodeIndexFile, index)
	if err := p.close(); err != nil {
		t.Fatal(err)
	}

	var report bytes.Buffer
	a := newArchive(&report, "report", newRedactor(map[string]string{"0123456789abcdef": ""}))
	if err := a.mergeNode("n2", bytes.NewReader(nodeArchive.Bytes())); err != nil {
		t.Fatal(err)
	}
	if err := a.mergeNode("n3", bytes.NewReader(nodeArchive.Bytes()[:nodeArchive.Len()/2])); err == nil {
		t.Error("half a part was taken for a whole one")
	}
	if err := a.close(); err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(map[string]string{"report/n2/a.txt": "hello [redacted]"}, unpack(t, report.Bytes())); diff != "" {
		t.Errorf("files (-want +got):\n%s", diff)
	}
	if diff := cmp.Diff([]Entry{{"n2/a.txt", "an a", ""}, {"n2/b.txt", "a b", "no b"}}, a.index); diff != "" {
		t.Errorf("index (-want +got):\n%s", diff)
	}
	text := formatIndex("Head.\n", append(a.index, Entry{Name: "status.txt", What: "the status"}))
	want := "Head.\n\nFILES\nstatus.txt  the status\nn2/a.txt    an a\n\nMISSING\nn2/b.txt    a b: no b\n"
	if diff := cmp.Diff(want, text); diff != "" {
		t.Errorf("index for people (-want +got):\n%s", diff)
	}
}

func TestSizeLimits(t *testing.T) {
	if got := string(keepTail([]byte("short\n"), 6)); got != "short\n" {
		t.Errorf("what fits became %q", got)
	}
	long := strings.Repeat("a line\n", 100)
	got := string(keepTail([]byte(long), 100))
	if len(got) > 100 || !strings.HasPrefix(got, "(the beginning was left out") ||
		!strings.HasSuffix(got, ")\n"+strings.Repeat("a line\n", 7)) {
		t.Errorf("cut to %q", got)
	}
	a := newArchive(io.Discard, "", newRedactor(nil))
	a.fileLimit, a.budget["n1"] = 1000, 2500
	for range 4 {
		a.add("n1/x", "", []byte(strings.Repeat(long, 2)))
	}
	if left := a.budget["n1"]; left < 0 || left > 100 {
		t.Errorf("a part may still take %d bytes after four files that are too long", left)
	}
	if err := a.close(); err != nil {
		t.Fatal(err)
	}
}
