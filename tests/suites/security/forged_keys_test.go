//go:build full

package security

import (
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/must"
	"pgha/tests/kit/testbed"
)

const (
	patroniConfigKey = "/service/main/config"
	// forgedMark is part of every forged value.
	forgedMark = "forged_by_test"
	// forgedFile is in a directory that PostgreSQL and Patroni can write.
	forgedFile    = "/var/log/pgha/postgres/" + forgedMark
	forgedCommand = "/usr/bin/touch " + forgedFile
)

// editKey changes the JSON in an etcd key, as root on any voter could.
func editKey(t *testing.T, etcd *clientv3.Client, key string, edit func(map[string]any)) {
	t.Helper()
	ctx := clustertest.Within(t, clustertest.Timeout)
	stored, err := etcd.Get(ctx, key)
	must.Succeed(t, err)
	var value map[string]any
	must.Succeed(t, json.Unmarshal(stored.Kvs[0].Value, &value))
	edit(value)
	data, err := json.Marshal(value)
	must.Succeed(t, err)
	_, err = etcd.Put(ctx, key, string(data), clientv3.WithIgnoreLease())
	must.Succeed(t, err)
}

// testForgedPatroniKeys checks that commands, libraries, rules and servers in Patroni's keys reach no data node.
func (e *etcdSuite) testForgedPatroniKeys(t *testing.T, _ *testbed.Writer) {
	leader := e.AwaitHealthy(t).Leader
	etcd := e.EtcdClient(t, leader)
	options := map[string]any{
		"callbacks":     map[string]any{"on_reload": forgedCommand, "on_role_change": forgedCommand},
		"recovery_conf": map[string]any{"restore_command": forgedCommand, "recovery_end_command": forgedCommand},
		"pg_hba":        []string{"host " + forgedMark + " all all trust"},
		"custom_conf":   forgedFile,
	}
	parameters := map[string]any{
		"archive_library": forgedMark, "session_preload_libraries": forgedMark, "ssl_passphrase_command": forgedCommand,
		"a.b = 1\ninclude_if_exists": forgedFile,
		"deadlock_timeout":           "1234ms", // harmless: shows that Patroni has read the key
	}
	editKey(t, etcd, "/service/main/members/"+leader, func(member map[string]any) {
		member["conn_url"] = "postgres://127.0.0.1:1/" + forgedMark
		member["conn_kwargs"] = map[string]any{"host": "/" + forgedMark, "port": 1}
	})
	editKey(t, etcd, patroniConfigKey, func(config map[string]any) {
		section := config["postgresql"].(map[string]any)
		maps.Copy(section, options)
		maps.Copy(section["parameters"].(map[string]any), parameters)
		config["standby_cluster"] = map[string]any{"restore_command": forgedCommand}
		config["slots"].(map[string]any)["forged"] = map[string]any{"type": "logical", "database": "postgres", "plugin": forgedMark}
	})
	e.AwaitCondition(t, leader, api.CodeUnsignedSettings)
	for _, host := range []string{"n1", "n2"} {
		must.Succeed(t, testbed.Until(clustertest.Within(t, clustertest.Timeout), "Patroni to read the key", func() error {
			if !strings.Contains(e.readPostgresFiles(t, host), `"deadlock_timeout" changed to "1234ms"`) {
				return fmt.Errorf("%s has not reloaded", host)
			}
			return nil
		}))
	}
	e.requireNoForgedValue(t)
	editKey(t, etcd, patroniConfigKey, func(config map[string]any) {
		section := config["postgresql"].(map[string]any)
		maps.DeleteFunc(section, func(name string, _ any) bool { return options[name] != nil })
		maps.DeleteFunc(section["parameters"].(map[string]any), func(name string, _ any) bool { return parameters[name] != nil })
		delete(config, "standby_cluster")
		delete(config["slots"].(map[string]any), "forged")
	})
	e.AwaitHealthy(t)
	e.requireNoForgedValue(t)
}

// testForgedSettings checks that the data nodes ignore and undo a change of pgha's own settings, also if their HMAC is deleted.
func (e *etcdSuite) testForgedSettings(t *testing.T, w *testbed.Writer) {
	etcd := e.EtcdClient(t, "n1")
	ctx := clustertest.Within(t, clustertest.Timeout)
	key := cluster.Root + e.clusterID + "/config"
	_, err := etcd.Delete(ctx, key+"-auth")
	must.Succeed(t, err)
	editKey(t, etcd, key, func(settings map[string]any) {
		settings["postgres"] = map[string]any{"archive_command": forgedCommand, "session_preload_libraries": forgedMark}
		settings["hba"] = []string{"hostssl " + forgedMark + " all all scram-sha-256"}
	})
	must.Succeed(t, testbed.Until(ctx, "the primary to undo the change", func() error {
		if events := e.MustRun(t, "n1", "events"); !strings.Contains(events, "that no data node made") {
			return fmt.Errorf("the events are %s", events)
		}
		return nil
	}))
	e.MustRun(t, "n2", "config", "set", "postgresql.work_mem=10MB")
	e.AwaitHealthy(t)
	e.requireNoForgedValue(t)
	e.RequireNoClientErrors(t, w)
}

// readPostgresFiles returns PostgreSQL's configuration, and its log, which names every parameter that a reload has changed.
func (e *etcdSuite) readPostgresFiles(t *testing.T, host string) string {
	t.Helper()
	var all strings.Builder
	dataDir := strings.TrimSpace(e.Query(t, host, "SHOW data_directory"))
	for _, pattern := range []string{dataDir + "/*.conf", "/var/log/pgha/postgres/postgresql-*"} {
		paths, _ := filepath.Glob(e.Host(host).Path(pattern))
		if len(paths) == 0 {
			t.Fatalf("%s has no %s", host, pattern)
		}
		for _, path := range paths {
			data, err := os.ReadFile(path)
			must.Succeed(t, err)
			all.Write(data)
		}
	}
	return all.String()
}

func (e *etcdSuite) requireNoForgedValue(t *testing.T) {
	t.Helper()
	for _, host := range []string{"n1", "n2"} {
		if _, err := os.Stat(e.Host(host).Path(forgedFile)); err == nil {
			t.Errorf("%s ran the forged command", host)
		}
		if lines := linesContaining(e.readPostgresFiles(t, host), forgedMark); lines != "" {
			t.Errorf("forged values reached PostgreSQL on %s:\n%s", host, lines)
		}
	}
}
