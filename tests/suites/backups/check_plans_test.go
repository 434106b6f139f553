//go:build full

package backups

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/jackc/pgx/v5"
	clientv3 "go.etcd.io/etcd/client/v3"

	"pgha/api"
	"pgha/internal/model/config"
	"pgha/internal/pg/sqladmin"
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/externalca"
	"pgha/tests/kit/pgserver"
	"pgha/tests/kit/safety"
	"pgha/tests/kit/testbed"
)

// dryRun is a request, with a regular expression for its error: a healthy cluster refuses some operations.
type dryRun struct {
	op      string
	request any
	refusal string
}

const noError = "^<nil>$"

func planned[In, Out any](op api.Op[In, Out], in In) dryRun {
	return dryRun{string(op), in, noError}
}

func refused[In, Out any](op api.Op[In, Out], in In, why string) dryRun {
	return dryRun{string(op), in, why}
}

// scene is what the requests refer to.
type scene struct {
	replica, database, source, store, verifier, certificate string
	session                                                 api.SignalRequest
}

func (s scene) databaseRuns() []dryRun {
	var none struct{}
	latest := api.BesideRequest{To: "latest"}
	source := api.ImportRequest{Source: s.source, Database: "imported", Offline: true}
	return []dryRun{
		planned(api.OpBackupCheck, none),
		planned(api.OpBackupNow, api.BackupRequest{Full: true}),
		planned(api.OpBackupOff, none),
		planned(api.OpBackupOn, api.BackupOnRequest{Store: "file://" + s.store}),
		planned(api.OpBackupPoint, api.PointRequest{Name: "dry"}),
		planned(api.OpCollationRefresh, api.CollationRequest{}),
		planned(api.OpCollationReindex, api.CollationRequest{}),
		planned(api.OpDatabaseCreate, api.DatabaseRequest{Name: "dry"}),
		planned(api.OpDatabaseDrop, api.DatabaseRequest{Name: testbed.AppDatabase}),
		refused(api.OpDatabaseDrop, api.DatabaseRequest{Name: s.database}, "subscription"),
		planned(api.OpExtensionAdd, api.ExtensionRequest{Database: s.database, Name: "pg_stat_statements"}),
		planned(api.OpExtensionDrop, api.ExtensionRequest{Database: s.database, Name: "pg_cron"}),
		planned(api.OpExtensionList, api.ExtensionRequest{}),
		planned(api.OpExtensionUpdate, api.ExtensionRequest{Database: s.database, Name: "pg_cron"}),
		planned(api.OpImport, source),
		planned(api.OpImportCheck, source),
		refused(api.OpImportAbort, api.ImportEndRequest{}, "no such unfinished import"),
		refused(api.OpImportFinish, api.ImportEndRequest{}, "no such unfinished import"),
		planned(api.OpImportStatus, none),
		planned(api.OpImportVerify, none),
		refused(api.OpLDAPAdd, api.UserRequest{Name: "dry"}, "LDAP"),
		planned(api.OpLDAPOff, none),
		refused(api.OpLDAPOn, api.LDAP{Servers: []string{"ldaps://127.0.0.1:1"}, BaseDN: "dc=test", Filter: "(uid=$username)"},
			"the test on"),
		planned(api.OpLDAPShow, none),
		planned(api.OpRecoverData, api.RepairRequest{}),
		planned(api.OpRestore, api.RestoreRequest{To: "latest"}),
		planned(api.OpRestoreBeside, latest),
		planned(api.OpRestoreDatabase, api.RecreateRequest{BesideRequest: latest, Database: "dry"}),
		planned(api.OpRestoreDrop, none),
		planned(api.OpRestoreFind, api.DropsRequest{Since: "1 min ago"}),
		planned(api.OpRestoreTable, api.TableRequest{BesideRequest: latest, Table: "orders", Database: s.database}),
		planned(api.OpSignalSession, s.session),
		planned(api.OpUserCreate, api.UserRequest{Name: "dry", Verifier: s.verifier, Database: s.database, ReadOnly: true}),
		planned(api.OpUserDrop, api.UserRequest{Name: "holder"}),
		planned(api.OpUserPasswd, api.UserRequest{Name: "holder", Verifier: s.verifier}),
		planned(api.OpVerifyData, none),
	}
}

func (s scene) clusterRuns() []dryRun {
	var none struct{}
	hook := api.NotifyTarget{Name: "dry", Kind: api.NotifyWebhook, URL: "https://127.0.0.1:1/"}
	return []dryRun{
		planned(api.OpConfig, api.SettingsRequest{Changes: []config.Change{{Key: "postgresql.max_connections", Value: "123"}}}),
		planned(api.OpDrill, api.DrillRequest{Fault: api.DrillCrash, Wait: time.Minute}),
		refused(api.OpFailover, api.FailoverRequest{Target: s.replica}, "switchover"),
		planned(api.OpFirewall, api.FirewallRequest{Log: "on"}),
		refused(api.OpFirewallCancel, api.FirewallEnd{}, "nothing waits"),
		refused(api.OpFirewallConfirm, api.FirewallEnd{}, "nothing waits"),
		planned(api.OpIssueClientCert, api.ClientCertRequest{User: "holder", Days: 1}),
		planned(api.OpLeave, api.LeaveRequest{AllowEven: true}),
		planned(api.OpMaintenance, api.MaintenanceRequest{}),
		planned(api.OpMemberRemove, api.MemberRemoveRequest{Name: s.replica, AllowEven: true}),
		refused(api.OpMemberReplace, api.MemberReplaceRequest{Name: s.replica}, "still running"),
		planned(api.OpNotifyAdd, api.NotifyAddRequest{Target: hook}),
		refused(api.OpNotifyRemove, api.NotifyName{Name: "dry"}, "no notification target"),
		refused(api.OpNotifyTest, api.NotifyName{Name: "dry"}, "no notification target"),
		planned(api.OpPause, api.PauseRequest{Pause: true}),
		refused(api.OpReboot, none, "systemd"),
		refused(api.OpRecoverQuorum, api.RecoverRequest{}, "quorum"),
		planned(api.OpReinit, api.ReinitRequest{Node: s.replica, Discard: true}),
		planned(api.OpReload, api.ReloadRequest{}),
		planned(api.OpRenewCerts, api.RenewOrder{}),
		planned(api.OpRepairPostgres, none),
		planned(api.OpRestart, api.RestartRequest{Rolling: true}),
		planned(api.OpRestartDaemon, none),
		planned(api.OpResume, api.PauseRequest{}),
		planned(api.OpRotateCA, api.RotateCARequest{Step: api.RotateCAStart}),
		planned(api.OpRotatePasswords, none),
		planned(api.OpServerCert, api.ServerCertRequest{PEM: s.certificate}),
		refused(api.OpSiteMove, api.SiteMoveRequest{}, "site"),
		refused(api.OpSnapshotRestore, api.RecoverRequest{}, "quorum"),
		planned(api.OpSwitchover, api.SwitchoverRequest{}),
		planned(api.OpAcknowledge, api.AcknowledgeRequest{Code: api.CodeInvalidIndex}),
		refused(api.OpUpdatesAck, none, "no failed"),
		refused(api.OpUpdatesCancel, none, "no rolling"),
		planned(api.OpUpgrade, api.UpgradeRequest{Version: "v99.0.0", AllowOlder: true}),
		// The answer depends on the machine's package sources.
		refused(api.OpUpgradeMajor, api.MajorRequest{To: pgserver.Installed().Major + 1}, "(?i)postgresql|prepared|"+noError),
		planned(api.OpUpgradePostgres, api.UpgradePostgresRequest{NoDownload: true}),
	}
}

func (s scene) runs() []dryRun { return append(s.databaseRuns(), s.clusterRuns()...) }

func TestEveryOperationHasDryRun(t *testing.T) {
	files, err := filepath.Glob("../../../api/*.go")
	clustertest.Must(t, err)
	declaration := regexp.MustCompile(`\bOp\[.*\] *[=(] *"(.+?)"`)
	declared, covered := map[string]bool{}, map[string]bool{}
	for _, file := range slices.DeleteFunc(files, func(name string) bool { return strings.HasSuffix(name, "_test.go") }) {
		text, err := os.ReadFile(file)
		clustertest.Must(t, err)
		for _, match := range declaration.FindAllStringSubmatch(string(text), -1) {
			declared[match[1]] = true
		}
	}
	for _, run := range (scene{}).runs() {
		covered[run.op] = true
	}
	if diff := cmp.Diff(declared, covered); diff != "" {
		t.Errorf("TestDryRuns needs a request for each operation (-declared +covered):\n%s", diff)
	}
}

// watchSQL counts DDL in a sequence, which a rollback does not undo.
const watchSQL = `CREATE ROLE holder LOGIN PASSWORD 'holder' IN ROLE pg_read_all_data, pg_write_all_data;
ALTER ROLE holder SET statement_timeout = 0; ALTER ROLE holder SET lock_timeout = 0;
ALTER ROLE holder SET idle_session_timeout = 0; ALTER ROLE holder SET idle_in_transaction_session_timeout = 0;
CREATE SCHEMA watch; CREATE SEQUENCE watch.ddl;
CREATE FUNCTION watch.count() RETURNS event_trigger LANGUAGE plpgsql AS $$ BEGIN PERFORM pg_catalog.nextval('watch.ddl'); END $$;
CREATE EVENT TRIGGER watch ON ddl_command_start EXECUTE FUNCTION watch.count(); ALTER EVENT TRIGGER watch ENABLE ALWAYS`

// holdSQL takes a writer's lock on every table, so that any lock which would block a client has to wait.
const holdSQL = `BEGIN ISOLATION LEVEL READ COMMITTED; UPDATE customers SET contract = contract; TABLE totals; TABLE contracts;
DO $$ BEGIN EXECUTE (SELECT format('LOCK %s IN ROW EXCLUSIVE MODE', string_agg(oid::regclass::text, ', '))
	FROM pg_class WHERE relkind IN ('r', 'p') AND oid >= 16384); END $$`

// TestDryRuns plans every operation while a transaction uses all tables of the fixture.
func TestDryRuns(t *testing.T) {
	r := sharedRig(t)
	defer r.withBackups(t)()
	primary := r.AwaitHealthy(t).Leader
	r.Fixture.Exec(t, watchSQL)
	cfg := r.Session(t, primary, 5432).Config()
	s := scene{replica: clustertest.OtherDataNode(primary), database: r.Fixture.Database(), store: clustertest.RepositoryDir(t),
		source: fmt.Sprintf("postgresql://holder:holder@%s/%s?sslmode=require", r.Addr(primary), cfg.Database)}
	cfg.User, cfg.Password, cfg.Database = "holder", "holder", s.database
	holder, err := pgx.ConnectConfig(timeoutCtx(t, waitTimeout), cfg)
	clustertest.Must(t, err)
	defer func() { _ = holder.Close(context.Background()) }()
	_, err = holder.Exec(t.Context(), holdSQL)
	clustertest.Must(t, err)
	s.session = api.SignalRequest{Node: primary, Terminate: true}
	clustertest.Must(t, holder.QueryRow(t.Context(), "SELECT pid, backend_start FROM pg_stat_activity WHERE pid = pg_backend_pid()").
		Scan(&s.session.PID, &s.session.Started))
	s.verifier, err = sqladmin.Verifier("a password of a test")
	clustertest.Must(t, err)
	ca := externalca.Cert{}.CA(t, "dry")
	cert := ca.Server(t, 0)
	s.certificate = cert.KeyPEM + cert.PEM + ca.PEM

	before := r.describeState(t, primary)
	for _, run := range s.runs() {
		host := primary
		if run.op == string(api.OpDrill) {
			host = s.replica
		}
		run.check(t, api.NewLocal(config.Paths{Run: r.Host(host).Path("/run/pgha")}), holder)
	}
	if diff := cmp.Diff(before, r.describeState(t, primary)); diff != "" {
		t.Errorf("the dry runs have changed the cluster (-before +after):\n%s", diff)
	}
	if files, err := os.ReadDir(s.store); err != nil || len(files) > 0 {
		t.Errorf("the planned repository has %v: %v", files, err)
	}
	_, err = holder.Exec(t.Context(), "ROLLBACK")
	clustertest.Must(t, err)
	r.Fixture.Exec(t, "DROP SCHEMA watch CASCADE; DROP ROLE holder")
	r.Fixture.Check(t, safety.LostCommits, r.AwaitHealthy(t).Leader) // a paused cluster is not healthy
}

// check requests the plan, and watches for sessions that wait for holder.
func (d dryRun) check(t *testing.T, daemon *api.Local, holder *pgx.Conn) {
	t.Helper()
	body, err := json.Marshal(d.request)
	clustertest.Must(t, err)
	ctx, result := timeoutCtx(t, waitTimeout), make(chan error, 1)
	go func() {
		req := api.OperationRequest{ID: "dry-" + d.op, Actor: "test", Request: body, DryRun: true}
		result <- daemon.Operate(ctx, d.op, req, new(api.Plan), func(string) {})
	}()
	for {
		select {
		case err := <-result:
			if !regexp.MustCompile(d.refusal).MatchString(fmt.Sprint(err)) {
				t.Errorf("%s: got the error %v, want %q", d.op, err, d.refusal)
			}
			return
		case <-time.After(20 * time.Millisecond):
		}
		var waits []string
		clustertest.Must(t, holder.QueryRow(ctx, `SELECT ARRAY(SELECT concat_ws(' on ', mode, relation::regclass) FROM pg_locks
			WHERE NOT granted AND pg_backend_pid() = ANY (pg_blocking_pids(pid)))`).Scan(&waits))
		if len(waits) > 0 {
			t.Fatalf("the dry run of %s waits for %v, and clients queue behind it", d.op, waits)
		}
	}
}

// observations matches the keys in etcd that the daemons write or delete by themselves.
var observations = regexp.MustCompile(`/(backups|tokens|data-integrity|restore-check|misdated-commits)(/|$)`)

// describeState returns the definitions in the fixture, the roles and databases, the servers, the certificates and the keys in etcd.
func (r *testRig) describeState(t *testing.T, primary string) map[string]string {
	t.Helper()
	state := map[string]string{
		"definitions": r.dumpDefinitions(t),
		"catalogs": r.Fixture.Exec(t, `SELECT last_value, is_called FROM watch.ddl; SELECT md5(r::text), rolname FROM pg_authid r ORDER BY 2;
			SELECT datname, datconnlimit, datacl FROM pg_database ORDER BY 1; SELECT slot_name FROM pg_replication_slots ORDER BY 1`),
	}
	for _, host := range []string{"n1", "n2"} {
		state["server on "+host] = r.Query(t, host, "SELECT pg_postmaster_start_time(), pg_is_in_recovery()", "--node", host)
		files, err := r.Host(host).Run(timeoutCtx(t, waitTimeout), "sh", "-c",
			"find /etc/pgha /var/lib/pgha/pki -type f | sort | xargs cksum")
		clustertest.Must(t, err)
		state["files on "+host] = files
	}
	keys, err := r.EtcdClient(t, primary).Get(timeoutCtx(t, waitTimeout), "/pgha/", clientv3.WithPrefix())
	clustertest.Must(t, err)
	for _, kv := range keys.Kvs {
		if kv.Lease == 0 && !observations.Match(kv.Key) {
			state[string(kv.Key)] = string(kv.Value)
		}
	}
	return state
}

// dumpDefinitions returns the fixture's schema, privileges and settings, without the random key of each dump.
func (r *testRig) dumpDefinitions(t *testing.T) string {
	t.Helper()
	dump := r.Fixture.Exec(t, `\setenv PGDATABASE :DBNAME
		\setenv PGOPTIONS '-c statement_timeout=0 -c idle_session_timeout=0'
		\! pg_dump --create --schema-only 2>&1 | grep -v 'restrict '`)
	if !strings.Contains(dump, "dump complete") {
		t.Fatalf("pg_dump failed: %s", dump)
	}
	return dump
}
