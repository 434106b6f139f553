package patroni

import "testing"

func TestTuningDefaults(t *testing.T) {
	t.Parallel()
	const wal, sync, io = "wal_compression", "recovery_init_sync_method", "effective_io_concurrency"
	edited := map[string]any{"postgresql": map[string]any{"parameters": map[string]any{io: 4.0}}}
	for _, tc := range []struct {
		facts      TuningFacts
		settings   map[string]string
		name, want string
	}{
		{TuningFacts{PGMajor: 15, LZ4: true}, nil, wal, "lz4"},
		{TuningFacts{PGMajor: 14, LZ4: true}, nil, wal, ""},
		{TuningFacts{PGMajor: 17}, nil, wal, ""},
		{TuningFacts{Kernel: "6.1.0-18-amd64"}, nil, sync, "syncfs"},
		{TuningFacts{Kernel: "5.10.0"}, nil, sync, "syncfs"},
		{TuningFacts{Kernel: "5.7.19"}, nil, sync, ""},
		{TuningFacts{}, nil, sync, ""},
		{TuningFacts{BaseConf: "#" + io + " = 1\n# " + io + " = 1"}, nil, io, "200"},
		{TuningFacts{BaseConf: "\n Effective_IO_Concurrency=2\r\n"}, nil, io, ""},
		{TuningFacts{BaseConf: io + "\t2"}, nil, io, ""},
		{TuningFacts{Dynamic: edited}, nil, io, ""},
		{TuningFacts{}, map[string]string{io: "8"}, io, "8"},
	} {
		c := Config{Tuning: tc.facts.Defaults(), Postgres: tc.settings}
		if got, _ := c.localParameters()[tc.name].(string); got != tc.want {
			t.Errorf("%+v: %s is %q, want %q", tc.facts, tc.name, got, tc.want)
		}
	}
}

// A change of the limit would need a restart.
func TestExistingClusterKeepsLockLimit(t *testing.T) {
	t.Parallel()
	const name = "max_locks_per_transaction"
	var c Config
	existing := BootstrapDynamic(c)
	delete(currentParameters(existing), name)
	if v := currentParameters(PatchedDynamic(existing, c))[name]; v != nil || c.localParameters()[name] != nil {
		t.Errorf("an existing cluster gets %s = %v", name, v)
	}
}
