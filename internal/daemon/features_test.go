package daemon

import (
	"fmt"
	"slices"
	"testing"

	"pgha/internal/model/config"
	"pgha/internal/node"
	"pgha/internal/ops"
)

// A second declaration of a name would silently replace the first.
func TestFeaturesDeclareEachNameOnce(t *testing.T) {
	seen := map[string]bool{}
	declare := func(name string) {
		if seen[name] {
			t.Errorf("%s is declared twice", name)
		}
		seen[name] = true
	}
	for _, f := range newBareDaemon(config.Default()).features {
		for _, op := range f.Operations {
			declare("operation " + op.Name)
		}
		for _, e := range f.Endpoints {
			declare(fmt.Sprint("endpoint ", e.Pattern, " local ", e.Access == node.Operator))
		}
		for _, loops := range []ops.Loops{f.Loops, f.DataLoops} {
			for name := range loops {
				declare("loop " + name)
			}
		}
		for _, job := range slices.Concat(f.Jobs, f.DataJobs) {
			declare("job " + job.Name)
			if job.Name == "" || job.Every <= 0 || job.Run == nil {
				t.Errorf("the job %q needs Name, Every and Run", job.Name)
			}
		}
		for _, key := range f.Keys {
			declare("key " + key)
		}
	}
	if len(seen) < 150 {
		t.Errorf("only %d names are declared", len(seen))
	}
}
