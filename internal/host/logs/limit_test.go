package logs

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

func TestLimitPostgres(t *testing.T) {
	now := time.Date(2026, 3, 4, 5, 6, 7, 0, time.UTC)
	const old, rotated = "Mon-20260223T000000.000", "Wed-20260304T050607.000"
	type file struct {
		name       string
		size, days int
	}
	for name, c := range map[string]struct {
		files         []file
		left          string
		reopen, fails bool
	}{
		"no log":                   {},
		"within the limit":         {[]file{{"Tue", 900, 1}, {"Wed", 100, 0}}, "Tue Wed", false, false},
		"large current file":       {[]file{{"Wed", 101, 0}}, rotated, true, false},
		"file with a future date":  {[]file{{"Fri", 1, -2}, {"Wed", 101, 0}}, "Fri " + rotated, true, false},
		"oldest first":             {[]file{{"Sun", 500, 3}, {"Mon", 500, 2}, {"Wed", 1, 0}}, "Mon Wed", true, false},
		"open file above limit":    {[]file{{rotated, 2000, 0}}, rotated, true, true},
		"closed file above limit":  {[]file{{rotated, 2000, 0}, {"Wed", 0, 0}}, "Wed", true, false},
		"rotated over a week ago":  {[]file{{old, 1, 9}, {"Wed", 1, 0}}, "Wed", false, false},
		"copy made by an operator": {[]file{{"saved", 5000, 9}, {"Wed", 1, 0}}, "Wed saved", false, false},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			for _, f := range c.files {
				path, at := filepath.Join(dir, "postgresql-"+f.name+".log"), now.AddDate(0, 0, -f.days)
				if err := errors.Join(os.WriteFile(path, make([]byte, f.size), 0o600), os.Chtimes(path, at, at)); err != nil {
					t.Fatal(err)
				}
			}
			reopened := false
			_, err := Files{Postgres: dir}.LimitPostgres(1000, now, func() error { reopened = true; return errors.New("server is down") })
			paths, _ := filepath.Glob(dir + "/*")
			left := strings.NewReplacer(dir+"/postgresql-", "", ".log", "").Replace(strings.Join(paths, " "))
			if left != c.left || reopened != c.reopen || (err != nil) != c.fails {
				t.Errorf("left %q, reopened %t, error %v; want %+v", left, reopened, err, c)
			}
		})
	}
}

func TestDefaultPostgresLimit(t *testing.T) {
	for disk, want := range map[uint64]uint64{0: 64 << 20, 40 << 30: 2 << 30, 1 << 50: 10 << 30} {
		if got := DefaultPostgresLimit(disk); got != want {
			t.Errorf("disk of %d bytes: limit %d, want %d", disk, got, want)
		}
	}
}
