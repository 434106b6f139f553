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
	"pgha/internal/lab/testbed"
)

// tables is how many an ordinary application has, each with a key, an index and a sequence.
const tables = `DO $$ BEGIN FOR i IN 1..200 LOOP
  EXECUTE format('CREATE TABLE t%s (id bigserial PRIMARY KEY, name text UNIQUE, made timestamptz DEFAULT now())', i);
END LOOP; END $$`

// BenchmarkPause measures for how long nobody can write while a cluster with 200 tables goes
// to another major version.
func BenchmarkPause(b *testing.B) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Hour)
	defer cancel()
	dir := filepath.Dir(b.TempDir())
	if err := os.Chmod(dir, 0o711); err != nil { // PostgreSQL's user has to pass through it
		b.Fatal(err)
	}
	bed, err := testbed.New(ctx, dir, bin)
	if err != nil {
		b.Fatal(err)
	}
	defer func() { _ = bed.Close() }()
	back := withoutNewer(b)
	err = bed.Three(ctx)
	back()
	ask := func(args ...string) (out struct{ Result api.MajorResult }) {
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
		_, err = bed.Pgha(ctx, "n1", "psql", "-X", "-q", "-c", tables)
	}
	var all time.Duration
	for range b.N {
		pause := ask("--to", to).Result.Pause
		b.Logf("nobody could write for %s", pause.Round(100*time.Millisecond))
		all += pause
		ask("--back")
	}
	b.ReportMetric(all.Seconds()/float64(b.N), "s-pause/op")
}
