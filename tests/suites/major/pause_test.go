//go:build full && extended

package major

import (
	"context"
	"encoding/json"
	"os"
	"path/filepath"
	"testing"
	"time"

	"pgha/api"
	"pgha/tests/kit/testbed"
)

// createTablesSQL creates as many tables as a typical application has, each with a key, an index and a sequence.
const createTablesSQL = `DO $$ BEGIN FOR i IN 1..200 LOOP
  EXECUTE format('CREATE TABLE t%s (id bigserial PRIMARY KEY, name text UNIQUE, made timestamptz DEFAULT now())', i);
END LOOP; END $$`

// BenchmarkPause measures the write outage during a major upgrade of a cluster with 200 tables.
func BenchmarkPause(b *testing.B) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Hour)
	defer cancel()
	dir := filepath.Dir(b.TempDir())
	if err := os.Chmod(dir, 0o711); err != nil { // the postgres user must traverse it
		b.Fatal(err)
	}
	bed, err := testbed.New(ctx, dir, bin)
	if err != nil {
		b.Fatal(err)
	}
	defer func() { _ = bed.Close() }()
	unhide := hideNewVersion(b)
	err = bed.Three(ctx)
	unhide()
	upgrade := func(args ...string) (out struct{ Result api.MajorResult }) {
		text := ""
		if err == nil {
			text, err = bed.Pgha(ctx, "n1", append([]string{"upgrade", "postgres", "--yes", "--json"}, args...)...)
		}
		if err == nil {
			err = json.Unmarshal([]byte(text), &out)
		}
		if err == nil {
			_, err = bed.WaitHealthy(ctx, "n1")
		}
		if err != nil {
			b.Fatal(err)
		}
		return out
	}
	if err == nil {
		_, err = bed.Pgha(ctx, "n1", "psql", "-X", "-q", "-c", createTablesSQL)
	}
	var total time.Duration
	for range b.N {
		pause := upgrade("--to", newVersion).Result.Pause
		b.Logf("nobody could write for %s", pause.Round(100*time.Millisecond))
		total += pause
		upgrade("--back")
	}
	b.ReportMetric(total.Seconds()/float64(b.N), "s-pause/op")
}
