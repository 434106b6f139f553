package major

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"time"

	"pgha/internal/base/apt"
	"pgha/internal/base/fsx"
	"pgha/internal/base/pgdata"
	"pgha/internal/base/run"
	"pgha/internal/base/wal"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/pg/patroni"
	"pgha/internal/pg/pgtool"
)

const (
	// scratchPort names the sockets of the upgrade's temporary servers. There is no TCP listener.
	scratchPort = 50433
	// firstWithChecksums is the first version whose initdb enables checksums by default.
	firstWithChecksums = 18
	// firstWithStatistics is the first version whose pg_upgrade preserves statistics.
	firstWithStatistics = 18
	// analyzeRetryDelay follows a failed run of vacuumdb.
	analyzeRetryDelay = 30 * time.Second
)

// RehearsalResult is the response of [RehearseTask].
type RehearsalResult struct {
	// Refusals are the reasons why the upgrade would fail, each with a remedy.
	Refusals []string `json:"refusals,omitempty"`
	Remarks  []string `json:"remarks,omitempty"`
	// RemovedSettings are the cluster settings that the new version does not support, with their values.
	RemovedSettings map[string]string `json:"lacks,omitempty"`
	// SchemaDuration is how long the schema-only dump and restore of all databases took.
	SchemaDuration time.Duration `json:"schema"`
}

// paths holds the directories of an upgrade on this node.
type paths struct {
	oldData, newData string
	oldBin, newBin   string
	work             string
}

func (u *Upgrader) paths(req Request) (p paths, err error) {
	p.oldData, p.oldBin = filepath.Clean(u.n.Config.Postgres.DataDir), u.n.Config.Postgres.BinDir
	p.newData, err = dirForVersion(p.oldData, req.From, req.To)
	if err != nil {
		return p, err
	}
	p.newBin, p.work = binDirForVersion(p.oldBin, req.From, req.To), workDir(p.newData)
	return p, nil
}

// initNewData runs the new version's initdb with options that match the old data.
func (u *Upgrader) initNewData(ctx context.Context, p paths, req Request) error {
	if _, err := os.Lstat(p.newData); err == nil && !u.hasMarker(p.newData) {
		return fmt.Errorf("%s already exists and was not created by pgha: move it elsewhere", p.newData)
	}
	if err := errors.Join(pgtool.KillAllIn(ctx, p.newData), u.removeIfMarked(p.newData)); err != nil {
		return err
	}
	if err := u.mkdir(filepath.Dir(p.newData)); err != nil {
		return err
	}
	if err := fsx.WriteFile(markerPath(p.newData), nil, 0o600, fsx.KeepOwner, fsx.KeepOwner); err != nil {
		return err
	}
	if err := patroni.MarkUnfinished(p.newData, patroni.OperationUpgrade); err != nil {
		return err
	}
	if err := u.mkdir(p.work); err != nil {
		return err
	}
	control, err := u.tools(p.oldBin, "/").ReadControl(ctx, p.oldData)
	if err != nil {
		return err
	}
	_, err = u.exec(ctx, p.work, filepath.Join(p.newBin, "initdb"), initOptions(control, p.newData, req.To)...)
	return err
}

// initOptions returns the initdb options that pg_upgrade requires to match the old cluster.
func initOptions(control pgdata.Control, dir string, to int) []string {
	out := []string{"--pgdata=" + dir, "--username=" + patroni.Superuser,
		"--encoding=UTF8", "--locale=C.UTF-8", "--auth-local=peer", "--auth-host=scram-sha-256", "--no-sync"}
	if control.Checksums {
		out = append(out, "--data-checksums")
	} else if to >= firstWithChecksums {
		out = append(out, "--no-data-checksums")
	}
	if control.SegmentSize != wal.DefaultSegmentSize {
		out = append(out, fmt.Sprintf("--wal-segsize=%d", control.SegmentSize>>20))
	}
	return out
}

// upgradeArgs returns pg_upgrade's arguments. live selects a check against the running old server.
func (u *Upgrader) upgradeArgs(ctx context.Context, p paths, req Request, live bool) []string {
	args := []string{
		"--old-bindir=" + p.oldBin, "--new-bindir=" + p.newBin, "--old-datadir=" + p.oldData, "--new-datadir=" + p.newData,
		"--username=" + patroni.Superuser, "--link", fmt.Sprintf("--new-port=%d", scratchPort), "--socketdir=" + u.n.Paths.PostgresSocket(),
	}
	if live {
		args = append(args, "--check", fmt.Sprintf("--old-port=%d", u.n.Config.Ports.Postgres))
	} else {
		args = append(args, fmt.Sprintf("--old-port=%d", scratchPort-1), jobsFlag())
	}
	control, _ := u.tools(p.oldBin, "/").ReadControl(ctx, p.oldData) // pg_upgrade reports a broken pg_control
	options := newServerOptions(control, u.preloadLibraries(ctx, p), req.From)
	options = append(options, u.pluginOptions(ctx, p, req.From)...)
	if len(options) > 0 {
		args = append(args, "--new-options="+strings.Join(options, " "))
	}
	return args
}

func jobsFlag() string { return fmt.Sprintf("--jobs=%d", max(1, min(8, runtime.NumCPU()))) }

// newServerOptions returns the new server's options during pg_upgrade. With other limits than the old cluster's, the upgraded
// server would need a restart at once.
func newServerOptions(control pgdata.Control, preload string, from int) (options []string) {
	for _, name := range slices.Sorted(maps.Keys(control.Limits)) {
		options = append(options, "-c "+name+"="+control.Limits[name])
	}
	if preload != "" {
		options = append(options, "-c shared_preload_libraries="+preload)
	}
	if from >= firstWithSlots { // slots are migrated before the cluster settings apply
		options = append(options, "-c wal_level=logical", "-c max_replication_slots=1000")
	}
	return options
}

// preloadLibraries returns the old server's shared_preload_libraries, without which some extensions cannot be created.
func (u *Upgrader) preloadLibraries(ctx context.Context, p paths) string {
	out, err := u.exec(ctx, "/", filepath.Join(p.oldBin, "postgres"), "-D", p.oldData, "-C", "shared_preload_libraries")
	if err != nil {
		return ""
	}
	return plainLibraries(out)
}

// rehearse tries every upgrade step that needs no outage, and leaves an empty data directory of the new version for the upgrade.
func (u *Upgrader) rehearse(ctx context.Context, req Request) (out RehearsalResult, err error) {
	if !u.linkMu.TryLock() {
		return out, cluster.Errorf(cluster.CodeConflict, "%s is already testing an upgrade", u.n.Config.Name)
	}
	defer u.linkMu.Unlock()
	p, err := u.paths(req)
	if err != nil {
		return out, err
	}
	if err := u.initNewData(ctx, p, req); err != nil {
		return out, err
	}
	defer func() {
		if err != nil || len(out.Refusals) > 0 {
			cleanupCtx := context.WithoutCancel(ctx)
			err = errors.Join(err, pgtool.KillAllIn(cleanupCtx, p.newData), u.removeIfMarked(p.newData))
		}
	}()
	if output, cerr := u.exec(ctx, p.work, filepath.Join(p.newBin, "pg_upgrade"), u.upgradeArgs(ctx, p, req, true)...); cerr != nil {
		out.Refusals = explainCheckFailure(output, readReports(p.newData), req)
		return out, ctx.Err()
	}
	out.SchemaDuration, out.Refusals, err = u.rehearseSchema(ctx, p)
	if err != nil || len(out.Refusals) > 0 {
		return out, err
	}
	out.RemovedSettings, err = u.findRemovedSettings(ctx, p)
	if err != nil {
		return out, err
	}
	for _, name := range slices.Sorted(maps.Keys(out.RemovedSettings)) {
		out.Remarks = append(out.Remarks,
			fmt.Sprintf("PostgreSQL %d has no setting %s, so the upgrade removes it; --back restores it", req.To, name))
	}
	if disk, err := os.Readlink(filepath.Join(p.oldData, "pg_wal")); err == nil {
		out.Remarks = append(out.Remarks,
			fmt.Sprintf("the WAL of PostgreSQL %d will be in its data directory, not next to %s as with %d", req.To, disk, req.From))
	}
	if req.CheckOnly {
		return out, u.removeIfMarked(p.newData)
	}
	if err := u.initNewData(ctx, p, req); err != nil {
		return out, err
	}
	return out, u.saveCollationVersions(ctx, p)
}

// readReports returns pg_upgrade's report files by name.
func readReports(newData string) map[string]string {
	out := map[string]string{}
	files, _ := filepath.Glob(filepath.Join(newData, "pg_upgrade_output.d", "*", "*.txt")) // the pattern is valid
	for _, file := range files {
		if text, err := fsx.ReadFile(file); err == nil {
			out[filepath.Base(file)] = string(text[:min(len(text), 4096)])
		}
	}
	return out
}

// rehearseSchema restores a schema-only dump into a server of the new version. This finds upgrade failures that pg_upgrade --check misses.
func (u *Upgrader) rehearseSchema(ctx context.Context, p paths) (elapsed time.Duration, refusals []string, err error) {
	ctl := filepath.Join(p.newBin, "pg_ctl")
	socket := u.n.Paths.PostgresSocket()
	options := fmt.Sprintf("-p %d -c listen_addresses='' -c unix_socket_directories=%s -c fsync=off -c max_locks_per_transaction=1024 -c max_connections=50", scratchPort, socket)
	if preload := u.preloadLibraries(ctx, p); preload != "" {
		options += " -c shared_preload_libraries=" + preload
	}
	// This data directory is deleted after the rehearsal.
	owner, conf := u.deps.DatabaseUser(), extensionSettings(u.n.World().Settings.Postgres)
	if err := fsx.WriteFile(filepath.Join(p.newData, "postgresql.auto.conf"), []byte(conf),
		0o600, int(owner.UID), int(owner.GID)); err != nil {
		return 0, nil, err
	}
	if _, err := u.exec(ctx, p.work, ctl, "start", "-D", p.newData,
		"-w", "-s", "-l", filepath.Join(p.work, "server.log"), "-o", options); err != nil {
		log, _ := fsx.ReadFile(filepath.Join(p.work, "server.log")) // best effort
		return 0, nil, fmt.Errorf("%w: %s", err, run.Excerpt(string(log)))
	}
	defer func() {
		_, serr := u.exec(context.WithoutCancel(ctx), p.work, ctl, "stop", "-D", p.newData, "-w", "-s", "-m", "immediate")
		err = errors.Join(err, serr)
	}()
	start, file := time.Now(), filepath.Join(p.work, "schema.sql")
	if _, err := u.exec(ctx, p.work, filepath.Join(p.newBin, "pg_dumpall"), "--schema-only", "--no-tablespaces", "--host="+socket,
		fmt.Sprintf("--port=%d", u.n.Config.Ports.Postgres), "--username="+patroni.Superuser, "--file="+file); err != nil {
		return 0, nil, err
	}
	schema, err := fsx.ReadFile(file)
	if err != nil {
		return 0, nil, fmt.Errorf("read the databases' definitions: %w", err)
	}
	if err := fsx.WriteFile(file, withoutCronSchema(schema), 0o600, int(owner.UID), int(owner.GID)); err != nil {
		return 0, nil, err
	}
	output, err := u.exec(ctx, p.work, filepath.Join(p.newBin, "psql"), "-X", "-q", "-o", "/dev/null", "--host="+socket,
		fmt.Sprintf("--port=%d", scratchPort), "--username="+patroni.Superuser, "--dbname=postgres", "--file="+file)
	if err != nil {
		return 0, nil, err
	}
	elapsed = time.Since(start)
	return elapsed, schemaFailures(output, string(schema)), nil
}

var (
	failureRE = regexp.MustCompile(`(?m)^psql:[^:]+:(\d+): ERROR:  (.+)$`)
	objectRE  = regexp.MustCompile(`^-- Name: (.+); Type: ([A-Z ]+); Schema: ([^;]+);`)
	connectRE = regexp.MustCompile(`^\\connect (?:-reuse-previous=on )?"?(?:dbname=')?([^"']+)`)
)

// unknownAttverMessage is an older minor version's error for the option that 17.12 and comparable releases set on each new column.
const unknownAttverMessage = `unrecognized parameter "pg_attver"`

// schemaFailures describes the objects that could not be recreated, from psql's output for a schema dump.
func schemaFailures(output, schema string) (out []string) {
	lines := strings.Split(schema, "\n")
	for _, found := range failureRE.FindAllStringSubmatch(output, -1) {
		if strings.Contains(found[2], `role "`+patroni.Superuser+`" already exists`) {
			continue
		}
		lineNo, err := strconv.Atoi(found[1])
		if err != nil {
			continue
		}
		object, database, table := "", "", false
		for i := min(lineNo, len(lines)) - 1; i >= 0 && database == ""; i-- {
			if o := objectRE.FindStringSubmatch(lines[i]); o != nil && object == "" {
				object, table = fmt.Sprintf("%s %s.%s", strings.ToLower(o[2]), o[3], o[1]), o[2] == "TABLE"
			}
			if c := connectRE.FindStringSubmatch(lines[i]); c != nil {
				database = c[1]
			}
		}
		// pg_upgrade keeps an extension's version, whereas the rehearsal creates the newest, which may lack an object with grants.
		isGrant := strings.HasPrefix(object, "acl ") && !strings.HasPrefix(object, "acl pg_catalog.")
		if isGrant && strings.HasSuffix(found[2], "does not exist") {
			continue
		}
		text := fmt.Sprintf("the %s in database %s cannot be recreated (%s): drop it, and recreate it after the upgrade", object, database, found[2])
		switch {
		case object == "":
			text = "the databases cannot be recreated: " + found[2]
		case strings.Contains(found[2], unknownAttverMessage):
			return append(out, "its minor version predates the running one and lacks a column option that is in use: "+
				"wait for a newer one (apt update), and try again")
		case table: // dropping it would delete its rows
			text = fmt.Sprintf("the %s in database %s cannot be recreated (%s): change its definition", object, database, found[2])
		}
		if !slices.Contains(out, text) {
			out = append(out, text)
		}
		if len(out) == 10 {
			break // further errors are usually consequences
		}
	}
	return out
}

// knownCheckFailures maps messages of pg_upgrade --check to remedies.
var knownCheckFailures = []struct{ message, file, advice string }{
	{"references loadable libraries that are missing", "loadable_libraries.txt",
		"libraries that databases use are missing: install the package postgresql-%d-NAME on both data nodes, " +
			"or, if no application calls its functions, drop the extension (DROP EXTENSION name)"},
	{"one of the reg* data types", "tables_using_reg.txt", "columns have a type that cannot be carried over: change it to text"},
	{"contains prepared transactions", "", "there are prepared transactions: COMMIT PREPARED or ROLLBACK PREPARED each (SELECT gid FROM pg_prepared_xacts)"},
	{"output_plugin_libraries", "disallowed_output_plugins.txt",
		"the new server blocks the plugins of logical slots: add them to the setting postgresql.output_plugin_libraries"},
	{"logical replication slots", "invalid_logical_slots.txt",
		"logical replication slots block the upgrade: let their consumers catch up, then drop the slots"},
	{"checksums", "", "checksums are on in one version and off in the other: please report it"},
}

// passedCheckRE matches the line that pg_upgrade prints for a successful check.
var passedCheckRE = regexp.MustCompile(`(?m)^Checking .* ok$`)

// explainCheckFailure returns a line for each reason why pg_upgrade refuses.
func explainCheckFailure(output string, files map[string]string, req Request) (out []string) {
	failed := passedCheckRE.ReplaceAllString(output, "")
	for _, c := range knownCheckFailures {
		if !strings.Contains(failed, c.message) {
			continue
		}
		text := c.advice
		if strings.Contains(text, "%d") {
			text = fmt.Sprintf(text, req.To)
		}
		if list := files[c.file]; list != "" {
			text += ": " + run.Excerpt(list)
		}
		out = append(out, text)
	}
	if len(out) == 0 {
		out = []string{"pg_upgrade refuses: " + run.Excerpt(output)}
		for name, list := range files {
			out = append(out, name+": "+run.Excerpt(list))
		}
	}
	return out
}

var unknownSettingRE = regexp.MustCompile(`unrecognized configuration parameter "([^"]+)" in file "([^"]+)" line (\d+)`)

// findRemovedSettings returns the cluster settings that the new version rejects as unknown.
func (u *Upgrader) findRemovedSettings(ctx context.Context, p paths) (map[string]string, error) {
	file, removed := filepath.Join(p.work, "settings.conf"), map[string]string{}
	for name, value := range u.n.World().Settings.Postgres {
		owner := u.deps.DatabaseUser()
		if err := fsx.WriteFile(file, []byte(patroni.ConfLine(patroni.Parameter{Name: name, Value: value})),
			0o600, int(owner.UID), int(owner.GID)); err != nil {
			return nil, err
		}
		output, err := u.exec(ctx, "/", filepath.Join(p.newBin, "postgres"), "-D", p.newData,
			"-c", "config_file="+file, "-C", "max_connections")
		if err != nil && unknownSettingRE.MatchString(output) {
			removed[name] = value
		}
	}
	return removed, nil
}

// LinkResult identifies the upgraded data.
type LinkResult struct {
	SystemID string `json:"system_id"`
}

// link runs pg_upgrade --link on this node while PostgreSQL is stopped everywhere.
func (u *Upgrader) link(ctx context.Context, _ node.None) (out LinkResult, err error) {
	c, _, err := u.state.FetchWithRetry(ctx)
	if err != nil {
		return out, err
	}
	if c.Phase != phaseLink || c.Node != u.n.Config.Name || u.deps.IsDatabaseRunning() {
		return out, cluster.Errorf(cluster.CodeConflict, "no upgrade requires running pg_upgrade on %s now", u.n.Config.Name)
	}
	u.linkMu.Lock()
	defer u.linkMu.Unlock()
	req := Request{From: c.From, To: c.To}
	p, err := u.paths(req)
	if err != nil {
		return out, err
	}
	if patroni.SystemID(p.newData) == "" || !u.hasMarker(p.newData) {
		if err := u.initNewData(ctx, p, req); err != nil {
			return out, err
		}
	}
	output, err := u.exec(ctx, p.work, filepath.Join(p.newBin, "pg_upgrade"), u.upgradeArgs(ctx, p, req, false)...)
	if err != nil {
		u.n.Log.Error("pg_upgrade failed", "said", output)
		return out, fmt.Errorf("upgrade the data: %w%s", err, findDumpFailure(p.newData))
	}
	if err := u.migrateConfig(ctx, p); err != nil {
		return out, err
	}
	out.SystemID = patroni.SystemID(p.newData)
	if out.SystemID == "" || out.SystemID == c.OldID {
		return out, errors.New("the new database has no system identifier of its own")
	}
	return out, patroni.MarkFinished(p.newData)
}

// findDumpFailure returns the cause from the first pg_upgrade dump log that has an error.
func findDumpFailure(newData string) string {
	files, _ := filepath.Glob(filepath.Join(newData, "pg_upgrade_output.d", "*", "log", "pg_upgrade_dump_*.log")) // the pattern is valid
	for _, file := range files {
		if text, err := fsx.ReadFile(file); err == nil && strings.Contains(string(text), "error: ") {
			return ": " + run.Excerpt(string(text))
		}
	}
	return ""
}

// migrateConfig copies the settings stored in the data directory by ALTER SYSTEM, initdb or an adoption, such as timezone and
// datestyle. The new initdb used this host's defaults instead. Settings unknown to the new version are commented out.
func (u *Upgrader) migrateConfig(ctx context.Context, p paths) error {
	owner := u.deps.DatabaseUser()
	for from, to := range map[string]string{patroni.AutoConf: patroni.AutoConf, "postgresql.base.conf": "postgresql.conf"} {
		text, err := fsx.ReadFile(filepath.Join(p.oldData, from))
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return fmt.Errorf("read the old settings: %w", err)
		}
		if err := fsx.WriteFile(filepath.Join(p.newData, to), text, 0o600, int(owner.UID), int(owner.GID)); err != nil {
			return err
		}
	}
	for range 50 {
		output, err := u.exec(ctx, "/", filepath.Join(p.newBin, "postgres"), "-D", p.newData, "-C", "max_connections")
		if err == nil {
			return nil
		}
		found := unknownSettingRE.FindStringSubmatch(output)
		if found == nil {
			return fmt.Errorf("check the old settings with the new version: %w", err)
		}
		if err := u.commentOutLine(found[2], found[3]); err != nil {
			return err
		}
	}
	return errors.New("the new version rejects the old settings")
}

func (u *Upgrader) commentOutLine(file, line string) error {
	owner := u.deps.DatabaseUser()
	user := fsx.ChosenBy(owner.UID) // an include directive can name any file
	text, err := user.ReadFile(file)
	if err != nil {
		return fmt.Errorf("read settings: %w", err)
	}
	lines := strings.Split(string(text), "\n")
	lineNo, err := strconv.Atoi(line)
	if err != nil || lineNo < 1 || lineNo > len(lines) {
		return fmt.Errorf("%s has no line %s", file, line)
	}
	lines[lineNo-1] = "#" + lines[lineNo-1]
	return user.WriteFrom(file, strings.NewReader(strings.Join(lines, "\n")), 0o600, int(owner.UID), int(owner.GID))
}

// runPostUpgrade updates extensions, gathers statistics and rebuilds indexes on the upgraded primary.
func (u *Upgrader) runPostUpgrade(ctx context.Context) error {
	data, bin := filepath.Clean(u.n.Config.Postgres.DataDir), u.n.Config.Postgres.BinDir
	if !u.hasMarker(data) || !u.linkMu.TryLock() {
		return nil
	}
	defer u.linkMu.Unlock()
	connArgs := []string{"--host=" + u.n.Paths.PostgresSocket(),
		fmt.Sprintf("--port=%d", u.n.Config.Ports.Postgres), "--username=" + patroni.Superuser}
	if script := filepath.Join(workDir(data), "update_extensions.sql"); fileExists(script) {
		if _, err := u.exec(ctx, "/", filepath.Join(bin, "psql"),
			append(connArgs, "-X", "-q", "--dbname=postgres", "--file="+script)...); err != nil {
			return err
		}
	}
	// Statistics take minutes, and queries are slow without them; indexes may take hours.
	if err := errors.Join(u.restoreCollationVersions(ctx, data), u.analyze(ctx, data, connArgs)); err != nil {
		return err
	}
	if err := u.reindexChangedCollations(ctx, data); err != nil {
		return err
	}
	return u.unmark(data)
}

// analyze gathers statistics for all databases, once.
func (u *Upgrader) analyze(ctx context.Context, data string, connArgs []string) error {
	done := filepath.Join(workDir(data), "analyzed")
	if fileExists(done) {
		return nil
	}
	// Each run starts again with the coarsest statistics, so a failed run is not repeated at once.
	if time.Now().Before(u.analyzeRetry) {
		return u.analyzeErr
	}
	for _, passArgs := range analyzePasses(u.n.Config.PGMajor()) {
		if _, err := u.exec(ctx, "/", filepath.Join(u.n.Config.Postgres.BinDir, "vacuumdb"),
			slices.Concat(connArgs, []string{"--all", jobsFlag()}, passArgs)...); err != nil {
			u.analyzeErr, u.analyzeRetry = err, time.Now().Add(analyzeRetryDelay)
			return err
		}
	}
	return fsx.WriteFile(done, nil, 0o600, fsx.KeepOwner, fsx.KeepOwner)
}

// analyzePasses returns the options of each vacuumdb run that an upgraded database needs.
func analyzePasses(major int) [][]string {
	if major < firstWithStatistics {
		return [][]string{{"--analyze-in-stages"}}
	}
	// pg_upgrade does not preserve autovacuum's row counters; the second pass rebuilds them.
	return [][]string{{"--analyze-in-stages", "--missing-stats-only"}, {"--analyze-only"}}
}

func fileExists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

// removeOldVersion deletes the old version's data and packages.
func (u *Upgrader) removeOldVersion(ctx context.Context, req Request) (none node.None, err error) {
	c, _, err := u.state.Fetch(ctx)
	if err != nil {
		return none, err
	}
	if c.Phase != phaseAwaitFinish || c.From != req.From || u.n.Config.PGMajor() != c.To {
		return none, cluster.Errorf(cluster.CodeConflict, "%s may still need PostgreSQL %d: see pgha status", u.n.Config.Name, req.From)
	}
	old, err := dirForVersion(filepath.Clean(u.n.Config.Postgres.DataDir), c.To, c.From)
	if err != nil {
		return none, err
	}
	if err := pgtool.KillAllIn(ctx, old); err != nil {
		return none, err
	}
	if err := deleteWithProgress(ctx, old); err != nil {
		return none, fmt.Errorf("remove the data of PostgreSQL %d: %w", c.From, err)
	}
	if parent := filepath.Dir(old); filepath.Base(parent) == strconv.Itoa(c.From) {
		_ = fsx.Remove(parent) // only if empty
	}
	installed, err := apt.InstalledHeld(ctx, c.From)
	if err != nil {
		return none, err
	}
	names := slices.DeleteFunc(installed, func(name string) bool {
		return !strings.HasPrefix(name, "postgresql-") || !strings.Contains(name+"-", fmt.Sprintf("-%d-", c.From))
	})
	if len(names) == 0 {
		return none, nil
	}
	return none, u.deps.RemovePackages(context.WithoutCancel(ctx), names...)
}
