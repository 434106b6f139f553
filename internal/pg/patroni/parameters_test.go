package patroni

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

func TestParseHBARule(t *testing.T) {
	for in, want := range map[string]string{
		"hostssl  app app   10.0.0.0/16 scram-sha-256":                   "hostssl app app 10.0.0.0/16 scram-sha-256",
		"hostssl replication barman all scram-sha-256":                   "hostssl replication barman all scram-sha-256",
		"hostssl all +staff,bob all reject":                              "hostssl all +staff,bob all reject",
		"hostssl a,b all fd00::/64 cert":                                 "hostssl a,b all fd00::/64 cert",
		"hostssl app app samenet scram-sha-256 clientcert=verify-full":   "hostssl app app samenet scram-sha-256 clientcert=verify-full",
		"hostssl app app 10.0.0.7/32 scram-sha-256 clientcert=verify-ca": "hostssl app app 10.0.0.7/32 scram-sha-256 clientcert=verify-ca",
	} {
		if got, err := ParseHBARule(in); err != nil || got != want {
			t.Errorf("%q gave %q, %v", in, got, err)
		}
	}
	for in, want := range map[string]string{
		"":                                                "the rule is empty",
		"host all all all scram-sha-256":                  "only hostssl",
		"local all all trust":                             "only hostssl",
		"hostssl all all all":                             "4 fields",
		"hostssl all all all trust":                       "trust would let anybody in",
		"hostssl all all all md5":                         "use scram-sha-256",
		"hostssl all all all peer":                        `method "peer" is not supported`,
		"hostssl all all 10.0.0.1/8 cert":                 "did you mean 10.0.0.0/8",
		"hostssl all all db.example cert":                 "not a network",
		"hostssl all all 10.0.0.0 255.0.0.0 cert":         "not a network",
		"hostssl all postgres all reject":                 "the role postgres",
		"hostssl all a,replicator all reject":             "the role replicator",
		"hostssl @file all all cert":                      "not valid",
		"hostssl a, b all all cert":                       "a database is missing",
		`hostssl "a b" all all cert`:                      "not valid",
		"hostssl all all all cert map=x":                  "option",
		"hostssl all all all reject clientcert=verify-ca": "option",
		"hostssl all /regex all cert":                     "not valid",
		"hostssl all # all cert":                          "not valid",
	} {
		if got, err := ParseHBARule(in); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q gave %q, %v; want %q", in, got, err, want)
		}
	}
}

// An operator's rules follow the rules for pgha's roles and precede the catch-all rules.
func TestHBARulesOrder(t *testing.T) {
	c := sampleConfig()
	c.HBA = []string{"hostssl all all all reject"}
	lines := PGHBA(c)
	at := slices.Index(lines, c.HBA[0])
	if at < 0 {
		t.Fatalf("the rule is not there: %q", lines)
	}
	for i, line := range lines {
		internalRole := strings.Contains(line, ReplicationUser) || strings.Contains(line, RewindUser) ||
			strings.Contains(line, " "+Superuser+" ") || strings.Contains(line, ProbeUser)
		if internalRole != (i < at) && i != at {
			t.Errorf("line %d, %q, is on the wrong side of the operator's, %d", i, line, at)
		}
	}
}

func TestParameters(t *testing.T) {
	c := sampleConfig()
	c.Postgres = map[string]string{"work_mem": "11MB", "DateStyle": "ISO, DMY", "max_connections": "77",
		"Port": "1", "ssl_crl_file": "x", "RANDOM_PAGE_COST": "2"}
	c.NodePostgres = map[string]string{"work_mem": "12MB", "max_connections": "88", "listen_addresses": "*"}
	got := map[string]Parameter{}
	for _, p := range c.Parameters() {
		if _, duplicate := got[strings.ToLower(p.Name)]; duplicate {
			t.Errorf("%s is there twice", p.Name)
		}
		got[strings.ToLower(p.Name)] = p
	}
	for _, want := range []Parameter{
		{Name: "work_mem", Value: "12MB", Origin: OriginNode},
		{Name: "DateStyle", Value: "ISO, DMY", Origin: OriginCluster},
		{Name: "max_connections", Value: "77", Origin: OriginCluster},
		{Name: "RANDOM_PAGE_COST", Value: "2", Origin: OriginCluster},
		{Name: "ssl", Value: "on", Origin: OriginDefault, Owned: true},
		{Name: "wal_sender_timeout", Value: "5s", Origin: OriginSized, Owned: true},
	} {
		if diff := cmp.Diff(want, got[strings.ToLower(want.Name)]); diff != "" {
			t.Errorf("%s (-want +got):\n%s", want.Name, diff)
		}
	}
	for _, name := range []string{"port", "ssl_crl_file", "listen_addresses"} {
		if p, ok := got[name]; ok {
			t.Errorf("%s was let through: %+v", name, p)
		}
	}
	if _, ok := c.localParameters()["max_connections"]; ok {
		t.Error("a shared parameter is in the node's file, where Patroni ignores it")
	}
}

// Jobs of pg_cron run without a login, unless the operator has chosen another way.
func TestCronWorkers(t *testing.T) {
	for want, set := range map[string]map[string]string{
		"":       {"shared_preload_libraries": "pg_stat_statements"},
		"on":     {"Shared_Preload_Libraries": "pg_stat_statements, pg_cron"},
		"off":    {"shared_preload_libraries": "pg_cron", "cron.use_background_workers": "off"},
		"a host": {"shared_preload_libraries": "pg_cron", "cron.host": "a host"},
	} {
		got := ""
		for _, p := range (Config{Postgres: set}).Parameters() {
			if strings.HasPrefix(p.Name, "cron.") {
				got += p.Value
			}
		}
		if got != want {
			t.Errorf("%v: %q, want %q", set, got, want)
		}
	}
}

// pgha's archive_command overrides the operator's, in any letter case.
func TestArchiveCommandPrecedence(t *testing.T) {
	for mode, want := range map[string]string{"": "on", "off": "on", "on": "on", "always": "always"} {
		c := Config{Archive: "ours %p", Postgres: map[string]string{"Archive_Command": "cp %p /x"},
			NodePostgres: map[string]string{"archive_timeout": "1h"}}
		if mode != "" {
			c.Postgres["archive_mode"] = mode
		}
		got := map[string]string{}
		for _, p := range c.Parameters() {
			if strings.HasPrefix(strings.ToLower(p.Name), "archive_") {
				got[p.Name] = p.Value
			}
		}
		if diff := cmp.Diff(map[string]string{"archive_mode": want, "archive_command": "ours %p", "archive_timeout": ArchiveTimeout},
			got); diff != "" {
			t.Errorf("%q: (-want +got):\n%s", mode, diff)
		}
	}
}

func TestCheckParameter(t *testing.T) {
	for _, c := range []struct{ name, value, want string }{
		{"work_mem", "1GB", ""},
		{"synchronous_commit", "on", ""},
		{"synchronous_commit", "remote_apply", ""},
		{"synchronous_commit", "off", "a failover loses"},
		{"Synchronous_Commit", "local", "a failover loses"},
		{"Port", "1", "listen settings"},
		{"ssl_min_protocol_version", "TLSv1", "managed by pgha"},
		{"recovery_target_time", "x", "Patroni"},
		{"recovery_prefetch", "off", ""},
		{"archive_command", "cp %p /x", ""},
		{"hba_file", "/x", "hba+="},
		{"log_file_mode", "0640", "pgha help give-a-log-agent-access"},
		{"fsync", "off", "lose or corrupt"},
		{"wal_level", "logical", ""},
		{"wal_level", "replica", ""},
		{"WAL_level", "minimal", "use replica, or logical"},
	} {
		err := CheckParameter(c.name, c.value)
		if c.want == "" && err != nil || c.want != "" && (err == nil || !strings.Contains(err.Error(), c.want)) {
			t.Errorf("%s=%s: %v, want %q", c.name, c.value, err, c.want)
		}
	}
}

// Patroni ignores or fails on some values that PostgreSQL accepts.
func TestCheckShared(t *testing.T) {
	for _, c := range []struct{ name, value, base, want string }{
		{"max_connections", "100", "100", ""},
		{"max_connections", "24", "24", "at least 25"},
		{"max_connections", "0x64", "100", "whole number"},
		{"max_connections", "100.4", "100", "whole number"},
		{"wal_keep_size", "1GB", "1024", ""},
		{"wal_keep_size", "8MB", "8", "at least 16"},
		{"track_commit_timestamp", "on", "on", ""},
		{"track_commit_timestamp", "t", "on", "on or off"},
		{"wal_level", "logical", "logical", ""},
		{"max_prepared_transactions", "0", "0", ""},
		{"work_mem", "anything", "", ""},
	} {
		err := CheckShared(c.name, c.value, c.base)
		if c.want == "" && err != nil || c.want != "" && (err == nil || !strings.Contains(err.Error(), c.want)) {
			t.Errorf("%s=%s: %v, want %q", c.name, c.value, err, c.want)
		}
	}
}

// Each step starts from the config key that the previous step left.
func TestSharedParameters(t *testing.T) {
	c := sampleConfig()
	data, err := json.Marshal(bootstrapDCS(c))
	if err != nil {
		t.Fatal(err)
	}
	var config map[string]any
	if err := json.Unmarshal(data, &config); err != nil {
		t.Fatal(err)
	}
	sized := formatValue(c.sharedSizing()["max_connections"])
	for _, step := range []struct {
		name     string
		external map[string]any // set outside pgha before the step
		want     map[string]string
		outcome  map[string]string // afterwards; "" = absent
		foreign  []string
	}{
		{"as it was made", nil, nil, map[string]string{"max_connections": sized}, nil},
		{"set", nil, map[string]string{"max_connections": "200", "max_locks_per_transaction": "128", "work_mem": "1MB"},
			map[string]string{"max_connections": "200", "max_locks_per_transaction": "128", "work_mem": ""}, nil},
		{"set to another value", nil, map[string]string{"max_connections": "300", "max_locks_per_transaction": "128"},
			map[string]string{"max_connections": "300"}, nil},
		{"somebody else", map[string]any{"max_connections": 250.0, "log_duration": "on"}, map[string]string{"max_connections": "300",
			"max_locks_per_transaction": "128"}, map[string]string{"max_connections": "250"}, []string{"max_connections", "log_duration"}},
		{"set again", nil, map[string]string{"max_connections": "310", "max_locks_per_transaction": "128"},
			map[string]string{"max_connections": "310"}, []string{"log_duration"}},
		{"unset", nil, map[string]string{"max_connections": "310"},
			map[string]string{"max_connections": "310", "max_locks_per_transaction": "256"}, []string{"log_duration"}},
		{"all unset", nil, nil, map[string]string{"max_connections": sized}, []string{"log_duration"}},
	} {
		for k, v := range step.external {
			config["postgresql"].(map[string]any)["parameters"].(map[string]any)[k] = v
		}
		c.Postgres = step.want
		before, err := json.Marshal(config)
		if err != nil {
			t.Fatal(err)
		}
		next := PatchedDynamic(config, c)
		if after, err := json.Marshal(config); err != nil || string(after) != string(before) {
			t.Errorf("%s: the config key was changed in place (%v)", step.name, err)
		}
		applyPatch(next, SharedPatch(config, c.Postgres))
		if diff := cmp.Diff(PatchedDynamic(config, c), next); diff != "" {
			t.Errorf("%s: two nodes at once make something else (-one +two):\n%s", step.name, diff)
		}
		config = next
		values, foreign := SharedParameters(config, c)
		for name, want := range step.outcome {
			if values[name] != want {
				t.Errorf("%s: %s is %q, want %q", step.name, name, values[name], want)
			}
		}
		for name, outcome := range foreign {
			if outcome != slices.Contains(step.foreign, name) {
				t.Errorf("%s: %s is foreign: %v", step.name, name, outcome)
			}
		}
		if patch := DynamicPatch(config, c); len(patch) > 0 {
			t.Errorf("%s: it is never done: %v", step.name, patch)
		}
	}
	if notes := currentRecords(config); len(notes) > 0 {
		t.Errorf("notes are left: %v", notes)
	}
}

// A parameter set at bootstrap needs no patch afterwards and can be unset.
func TestSharedAtBootstrap(t *testing.T) {
	c := sampleConfig()
	c.Postgres = map[string]string{"max_connections": "123"}
	data, err := json.Marshal(bootstrapDCS(c))
	if err != nil {
		t.Fatal(err)
	}
	var config map[string]any
	if err := json.Unmarshal(data, &config); err != nil {
		t.Fatal(err)
	}
	if patch := DynamicPatch(config, c); len(patch) > 0 {
		t.Errorf("patched after the bootstrap: %v", patch)
	}
	c.Postgres = nil
	values, _ := SharedParameters(PatchedDynamic(config, c), c)
	if want := formatValue(c.sharedSizing()["max_connections"]); values["max_connections"] != want {
		t.Errorf("max_connections is %s after it was taken back, want %s", values["max_connections"], want)
	}
}

func TestSizingOfAnotherHostIsNotForeign(t *testing.T) {
	c := sampleConfig()
	config := bootstrapDCS(c)
	applyPatch(config, RecordSizing(map[string]any{}, config, c))
	c.MemoryBytes, c.CPUs, c.DiskBytes = 3*gib, 64, 7*gib
	if patch := RecordSizing(map[string]any{}, config, c); len(patch) > 0 {
		t.Errorf("the second host changes the record: %v", patch)
	}
	_, foreign := SharedParameters(config, c)
	if foreign["max_connections"] || foreign["max_worker_processes"] || foreign["wal_keep_size"] {
		t.Errorf("foreign after a resize: %v", foreign)
	}
	currentParameters(config)["max_connections"] = "77"
	if _, foreign = SharedParameters(config, c); !foreign["max_connections"] {
		t.Error("a value from patronictl is not foreign")
	}
}
