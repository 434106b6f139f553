package programs

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
)

func TestHugePages(t *testing.T) {
	root := t.TempDir()
	for name, text := range map[string]string{
		"proc/meminfo": "MemTotal: 1 kB\nHugePages_Total:       7\n", "sys/kernel/mm/hugepages/hugepages-1048576kB/nr_hugepages": "3\n",
	} {
		path := filepath.Join(root, name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte(text), 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	for kb, want := range map[int]int{0: 7, 1 << 20: 3, 2048: 0} {
		if got := hugePages(root, kb); got != want {
			t.Errorf("%d huge pages of %d kB, want %d", got, kb, want)
		}
	}
}
