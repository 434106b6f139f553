// Package powercut cuts the power during pgha's operations, and then compares the data of each node with a model.
package powercut

import (
	"cmp"
	"fmt"
	"hash/crc32"
	"math/rand/v2"
	"os"
	"strconv"
	"testing"
	"time"

	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/testbed"
)

// Operation is an operation of pgha that the tests interrupt.
type Operation struct {
	Name   string
	Phases []Phase
	// Run starts the operation, calls Trial.CutPower and Trial.Boot, and does what the manual asks of the operator.
	Run func(*testing.T, *Trial)
	// Reset, if set, follows the comparison, and prepares the cluster for the next cut.
	Reset func(*testing.T, *Trial)
	// DiscardsCommits means that no client writes during the operation.
	DiscardsCommits bool
}

// Flushed is the part of the unsynced writes that the kernel has happened to write before a cut.
type Flushed string

// With Metadata, new files exist but are empty. With DataDisk, only the tablespace has such files.
const (
	Nothing  Flushed = "nothing"
	Metadata Flushed = "metadata"
	DataDisk Flushed = "the data disk"
)

// Cut describes one power cut.
type Cut struct {
	Name     string
	Phase    Phase
	Delay    time.Duration // after the start of the phase
	Flushed  Flushed
	AllHosts bool
	Variant  int // chooses among an operation's alternatives, such as the host
}

const (
	randomCuts = 2
	maxDelay   = 1500 * time.Millisecond
	// maxAttempts limits the repetitions of a cut that came after the end of the operation.
	maxAttempts = 3
)

// Plan returns a cut at the start of each phase, and some at random moments. PGHA_SEED selects them.
func (o Operation) Plan(t *testing.T) []Cut {
	t.Helper()
	seed, err := strconv.ParseUint(cmp.Or(os.Getenv("PGHA_SEED"), "1"), 10, 64)
	clustertest.Must(t, err)
	random := rand.New(rand.NewPCG(seed, uint64(crc32.ChecksumIEEE([]byte(o.Name)))))
	var cuts []Cut
	for _, phase := range o.Phases {
		cuts = append(cuts, Cut{Name: phase.Name, Phase: phase})
	}
	for i := range randomCuts {
		phase := o.Phases[random.IntN(len(o.Phases)-1)] // the last phase may be shorter than the delay
		cuts = append(cuts, Cut{Name: fmt.Sprint("random ", i+1), Phase: phase, Delay: time.Duration(random.Int64N(int64(maxDelay)))})
	}
	for i := range cuts {
		cuts[i].Flushed = []Flushed{Nothing, Metadata, DataDisk}[random.IntN(3)]
		cuts[i].AllHosts = random.IntN(4) == 0
		cuts[i].Variant = random.IntN(6)
	}
	return cuts
}

// Interrupt runs one scenario for each cut on the cluster of the model.
func (o Operation) Interrupt(t *testing.T, model *Model, cuts ...Cut) {
	t.Helper()
	for _, cut := range cuts {
		model.cluster.Scenario(t, o.Name+" "+cut.Name, func(t *testing.T) {
			for range maxAttempts {
				if o.attempt(t, model, cut) {
					return
				}
				cut.Delay /= 2
			}
			t.Errorf("%d cuts have missed the operation", maxAttempts)
		})
	}
}

func (o Operation) attempt(t *testing.T, model *Model, cut Cut) (hit bool) {
	c := model.cluster
	trial := &Trial{Cluster: c, Cut: cut, Model: model, Primary: c.AwaitHealthy(t).Leader}
	trial.Replica = clustertest.OtherDataNode(trial.Primary)
	model.Change(t, trial.Primary)
	if o.DiscardsCommits {
		o.Run(t, trial)
	} else {
		c.UnderWrites(t, func(t *testing.T, _ *testbed.Writer) { o.Run(t, trial) })
	}
	c.AwaitHealthy(t)
	model.Check(t, "n1", "n2")
	if o.Reset != nil {
		o.Reset(t, trial)
	}
	return trial.Hit
}
