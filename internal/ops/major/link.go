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

	"pgha/internal/base/fsx"
	"pgha/internal/base/host"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/pg/patroni"
	"pgha/internal/pg/pgtool"
)

const (
	// scratchPort names the sockets of servers that are there for the upgrade alone. Nothing
	// listens.
	scratchPort = 50433
	// firstWithChecksums is the version from which on initdb turns checksums on by itself.
	firstWithChecksums = 18
	// firstWithStatistics is the version from which on statistics are taken over.
	firstWithStatistics = 18
	// analyzePause follows a failed run of vacuumdb.
	analyzePause = 30 * time.Second
)

// Rehearsed is what came of a rehearsal.
type Rehearsed struct {
	// Refusals are what the upgrade would fail of, each with what to do.
	Refusals []string `json:"refusals,omitempty"`
	Remarks  []string `json:"remarks,omitempty"`
	// Lacks are the cluster's settings that the other version has not, with their values.
	Lacks map[string]string `json:"lacks,omitempty"`
	// Schema is how long it took to make all databases anew, without their rows.
	Schema time.Duration `json:"schema"`
}

// paths are those of an upgrade on this node.
type paths struct {
	old, fresh       string // data
	oldBin, freshBin string
	work             string
}

func (m *Majors) paths(w Wish) (p paths, err error) {
	p.old, p.oldBin = filepath.Clean(m.n.Config.Postgres.DataDir), m.n.Config.Postgres.BinDir
	if p.fresh, err = dirOf(p.old, w.From, w.To); err != nil {
		return p, err
	}
	p.freshBin, p.work = binOf(p.oldBin, w.From, w.To), workDir(p.fresh)
	return p, nil
}

// make makes an empty database of the other version, as the old one was made.
func (m *Majors) make(ctx context.Context, p paths, w Wish) error {
	if _, err := os.Lstat(p.fresh); err == nil && !m.ours(p.fresh) {
		return fmt.Errorf("%s is there already, and pgha has not made it: move it elsewhere", p.fresh)
	}
	if err := errors.Join(pgtool.KillAllIn(ctx, p.fresh), m.clear(p.fresh)); err != nil {
		return err
	}
	if err := m.mkdir(filepath.Dir(p.fresh)); err != nil {
		return err
	}
	if err := fsx.WriteFile(mark(p.fresh), nil, 0o600, fsx.Keep, fsx.Keep); err != nil {
		return err
	}
	if err := m.mkdir(p.work); err != nil {
		return err
	}
	control, err := m.tools(p.oldBin, "/").ReadControl(ctx, p.old)
	if err != nil {
		return err
	}
	_, err = m.exec(ctx, p.work, filepath.Join(p.freshBin, "initdb"), initOptions(control, p.fresh, w.To)...)
	return err
}

// initOptions returns the initdb options that pg_upgrade requires to match the old cluster.
func initOptions(control pgtool.Control, dir string, to int) []string {
	out := []string{"--pgdata=" + dir, "--username=" + patroni.Superuser, "--encoding=UTF8", "--locale=C.UTF-8", "--auth-local=peer", "--auth-host=scram-sha-256", "--no-sync"}
	if control.Checksums {
		out = append(out, "--data-checksums")
	} else if to >= firstWithChecksums {
		out = append(out, "--no-data-checksums")
	}
	if control.SegmentSize != 16<<20 {
		out = append(out, fmt.Sprintf("--wal-segsize=%d", control.SegmentSize>>20))
	}
	return out
}

// upgradeArgs are those of pg_upgrade; live: of its check while the old version runs.
func (m *Majors) upgradeArgs(ctx context.Context, p paths, w Wish, live bool) []string {
	args := []string{
		"--old-bindir=" + p.oldBin, "--new-bindir=" + p.freshBin, "--old-datadir=" + p.old, "--new-datadir=" + p.fresh,
		"--username=" + patroni.Superuser, "--link", fmt.Sprintf("--new-port=%d", scratchPort), "--socketdir=" + m.n.Paths.PostgresSocket(),
	}
	if live {
		args = append(args, "--check", fmt.Sprintf("--old-port=%d", m.n.Config.Ports.Postgres))
	} else {
		args = append(args, fmt.Sprintf("--old-port=%d", scratchPort-1), jobs())
	}
	control, _ := m.tools(p.oldBin, "/").ReadControl(ctx, p.old) // pg_upgrade says it if that is broken
	if options := newOptions(control, m.preload(ctx, p), w.From); len(options) > 0 {
		args = append(args, "--new-options="+strings.Join(options, " "))
	}
	return args
}

// jobs has one of PostgreSQL's programs do so much at a time.
func jobs() string { return fmt.Sprintf("--jobs=%d", max(1, min(8, runtime.NumCPU()))) }

// newOptions returns the new server's options during pg_upgrade. With other limits than the old cluster's,
// the upgraded server would need a restart at once.
func newOptions(control pgtool.Control, preload string, from int) (options []string) {
	for _, name := range slices.Sorted(maps.Keys(control.Limits)) {
		options = append(options, "-c "+name+"="+control.Limits[name])
	}
	if preload != "" {
		options = append(options, "-c shared_preload_libraries="+preload)
	}
	if from >= firstWithSlots { // it is given the slots, and has no settings of the cluster yet
		options = append(options, "-c wal_level=logical", "-c max_replication_slots=1000")
	}
	return options
}

// preload are the libraries that the old server loads at its start: some extensions cannot be
// made without theirs.
func (m *Majors) preload(ctx context.Context, p paths) string {
	out, err := m.exec(ctx, "/", filepath.Join(p.oldBin, "postgres"), "-D", p.old, "-C", "shared_preload_libraries")
	if err != nil {
		return ""
	}
	return plainLibraries(out)
}

// rehearse does all of the upgrade that can be done while clients work, and leaves an empty
// database of the other version for it.
func (m *Majors) rehearse(ctx context.Context, w Wish) (out Rehearsed, err error) {
	if !m.linking.TryLock() {
		return out, cluster.Refusal(cluster.CodeConflict, "%s tries an upgrade already", m.n.Config.Name)
	}
	defer m.linking.Unlock()
	p, err := m.paths(w)
	if err != nil {
		return out, err
	}
	if err := m.make(ctx, p, w); err != nil {
		return out, err
	}
	defer func() {
		if err != nil || len(out.Refusals) > 0 {
			late := context.WithoutCancel(ctx)
			err = errors.Join(err, pgtool.KillAllIn(late, p.fresh), m.clear(p.fresh))
		}
	}()
	if said, cerr := m.exec(ctx, p.work, filepath.Join(p.freshBin, "pg_upgrade"), m.upgradeArgs(ctx, p, w, true)...); cerr != nil {
		out.Refusals = explain(said, reports(p.fresh), w)
		return out, ctx.Err()
	}
	if out.Schema, out.Refusals, err = m.tryschema(ctx, p); err != nil || len(out.Refusals) > 0 {
		return out, err
	}
	if out.Lacks, err = m.tryset(ctx, p); err != nil {
		return out, err
	}
	for _, name := range slices.Sorted(maps.Keys(out.Lacks)) {
		out.Remarks = append(out.Remarks, fmt.Sprintf("PostgreSQL %d has no setting %s, and does without it; --back brings it again", w.To, name))
	}
	if disk, err := os.Readlink(filepath.Join(p.old, "pg_wal")); err == nil {
		out.Remarks = append(out.Remarks, fmt.Sprintf("the WAL of PostgreSQL %d will lie with its data, and not beside %s as that of %d does", w.To, disk, w.From))
	}
	if w.Try {
		return out, m.clear(p.fresh)
	}
	if err := m.make(ctx, p, w); err != nil {
		return out, err
	}
	return out, m.noteOrders(ctx, p)
}

// reports are what pg_upgrade has listed in files, by their names.
func reports(fresh string) map[string]string {
	out := map[string]string{}
	files, _ := filepath.Glob(filepath.Join(fresh, "pg_upgrade_output.d", "*", "*.txt")) // the pattern is right
	for _, file := range files {
		if text, err := fsx.ReadFile(file); err == nil {
			out[filepath.Base(file)] = string(text[:min(len(text), 4096)])
		}
	}
	return out
}

// tryschema makes all databases in a server of the new version, without their rows. What
// fails there fails in the upgrade too, and pg_upgrade --check does not find it.
func (m *Majors) tryschema(ctx context.Context, p paths) (took time.Duration, refusals []string, err error) {
	ctl := filepath.Join(p.freshBin, "pg_ctl")
	socket := m.n.Paths.PostgresSocket()
	options := fmt.Sprintf("-p %d -c listen_addresses='' -c unix_socket_directories=%s -c fsync=off -c max_locks_per_transaction=1024 -c max_connections=50", scratchPort, socket)
	if preload := m.preload(ctx, p); preload != "" {
		options += " -c shared_preload_libraries=" + preload
	}
	// This data directory is deleted after the rehearsal.
	u, conf := m.host.DatabaseUser(), extensionSettings(m.n.World().Settings.Postgres)
	if err := fsx.WriteFile(filepath.Join(p.fresh, "postgresql.auto.conf"), []byte(conf), 0o600, int(u.UID), int(u.GID)); err != nil {
		return 0, nil, err
	}
	if _, err := m.exec(ctx, p.work, ctl, "start", "-D", p.fresh, "-w", "-s", "-l", filepath.Join(p.work, "server.log"), "-o", options); err != nil {
		log, _ := fsx.ReadFile(filepath.Join(p.work, "server.log")) // what it has said, if anything
		return 0, nil, fmt.Errorf("%w: %s", err, tail(string(log)))
	}
	defer func() {
		_, serr := m.exec(context.WithoutCancel(ctx), p.work, ctl, "stop", "-D", p.fresh, "-w", "-s", "-m", "immediate")
		err = errors.Join(err, serr)
	}()
	begun, file := time.Now(), filepath.Join(p.work, "schema.sql")
	if _, err := m.exec(ctx, p.work, filepath.Join(p.freshBin, "pg_dumpall"), "--schema-only", "--no-tablespaces", "--host="+socket,
		fmt.Sprintf("--port=%d", m.n.Config.Ports.Postgres), "--username="+patroni.Superuser, "--file="+file); err != nil {
		return 0, nil, err
	}
	schema, err := fsx.ReadFile(file)
	if err != nil {
		return 0, nil, fmt.Errorf("read the databases' definitions: %w", err)
	}
	if err := fsx.WriteFile(file, withoutCronSchema(schema), 0o600, int(u.UID), int(u.GID)); err != nil {
		return 0, nil, err
	}
	said, err := m.exec(ctx, p.work, filepath.Join(p.freshBin, "psql"), "-X", "-q", "-o", "/dev/null", "--host="+socket,
		fmt.Sprintf("--port=%d", scratchPort), "--username="+patroni.Superuser, "--dbname=postgres", "--file="+file)
	if err != nil {
		return 0, nil, err
	}
	took = time.Since(begun)
	return took, failures(said, string(schema)), nil
}

var (
	failureRE = regexp.MustCompile(`(?m)^psql:[^:]+:(\d+): ERROR:  (.+)$`)
	objectRE  = regexp.MustCompile(`^-- Name: (.+); Type: ([A-Z ]+); Schema: ([^;]+);`)
	connectRE = regexp.MustCompile(`^\\connect (?:-reuse-previous=on )?"?(?:dbname=')?([^"']+)`)
)

// columnMark is what a PostgreSQL says of an option that 17.12 and its like give each new column,
// if its own minor version is from before those.
const columnMark = `unrecognized parameter "pg_attver"`

// failures names the objects that could not be made anew, by what psql has said of a file of
// definitions.
func failures(said, schema string) (out []string) {
	lines := strings.Split(schema, "\n")
	for _, found := range failureRE.FindAllStringSubmatch(said, -1) {
		if strings.Contains(found[2], `role "`+patroni.Superuser+`" already exists`) {
			continue
		}
		at, err := strconv.Atoi(found[1])
		if err != nil {
			continue
		}
		object, database, table := "", "", false
		for i := min(at, len(lines)) - 1; i >= 0 && database == ""; i-- {
			if o := objectRE.FindStringSubmatch(lines[i]); o != nil && object == "" {
				object, table = fmt.Sprintf("%s %s.%s", strings.ToLower(o[2]), o[3], o[1]), o[2] == "TABLE"
			}
			if c := connectRE.FindStringSubmatch(lines[i]); c != nil {
				database = c[1]
			}
		}
		text := fmt.Sprintf("the %s in database %s cannot be made again (%s): drop it, and make it again afterwards", object, database, found[2])
		switch {
		case object == "":
			text = "the databases cannot be made again: " + found[2]
		case strings.Contains(found[2], columnMark):
			return append(out, "its minor version is older than the one that runs, and does not know how that marks columns: wait for a newer one (apt update), and try again")
		case table: // with its rows
			text = fmt.Sprintf("the %s in database %s cannot be made again (%s): change its definition", object, database, found[2])
		}
		if !slices.Contains(out, text) {
			out = append(out, text)
		}
		if len(out) == 10 {
			break // the others follow from them, as a rule
		}
	}
	return out
}

// causes are what pg_upgrade --check says, with what to do about it.
var causes = []struct{ says, file, advice string }{
	{"references loadable libraries that are missing", "loadable_libraries.txt", "it lacks libraries that databases use: drop the extension (DROP EXTENSION name), or install the package postgresql-%d-NAME on both data nodes"},
	{"one of the reg* data types", "tables_using_reg.txt", "columns have a type that cannot be carried over: change it to text"},
	{"contains prepared transactions", "", "there are prepared transactions: COMMIT PREPARED or ROLLBACK PREPARED each (SELECT gid FROM pg_prepared_xacts)"},
	{"logical replication slots", "invalid_logical_slots.txt", "logical replication slots are in the way: have their readers catch up, and drop them"},
	{"checksums", "", "checksums are on in one version and off in the other: please report it"},
}

// passedCheckRE matches the line that pg_upgrade prints for a successful check.
var passedCheckRE = regexp.MustCompile(`(?m)^Checking .* ok$`)

// explain says in a line each why pg_upgrade refuses.
func explain(said string, files map[string]string, w Wish) (out []string) {
	failed := passedCheckRE.ReplaceAllString(said, "")
	for _, c := range causes {
		if !strings.Contains(failed, c.says) {
			continue
		}
		text := c.advice
		if strings.Contains(text, "%d") {
			text = fmt.Sprintf(text, w.To)
		}
		if list := files[c.file]; list != "" {
			text += ": " + tail(list)
		}
		out = append(out, text)
	}
	if len(out) == 0 {
		out = []string{"pg_upgrade refuses: " + tail(said)}
		for name, list := range files {
			out = append(out, name+": "+tail(list))
		}
	}
	return out
}

var unknownRE = regexp.MustCompile(`unrecognized configuration parameter "([^"]+)" in file "([^"]+)" line (\d+)`)

// tryset has the new version read the cluster's settings, and returns those that it has not.
func (m *Majors) tryset(ctx context.Context, p paths) (map[string]string, error) {
	file, lacks := filepath.Join(p.work, "settings.conf"), map[string]string{}
	for name, value := range m.n.World().Settings.Postgres {
		u := m.host.DatabaseUser()
		if err := fsx.WriteFile(file, []byte(patroni.ConfLine(patroni.Parameter{Name: name, Value: value})), 0o600, int(u.UID), int(u.GID)); err != nil {
			return nil, err
		}
		said, err := m.exec(ctx, "/", filepath.Join(p.freshBin, "postgres"), "-D", p.fresh, "-c", "config_file="+file, "-C", "max_connections")
		if err != nil && unknownRE.MatchString(said) {
			lacks[name] = value
		}
	}
	return lacks, nil
}

// Linked is data that was taken over.
type Linked struct {
	SystemID string `json:"system_id"`
}

// link has the new version take this node's data over, while no PostgreSQL runs anywhere.
func (m *Majors) link(ctx context.Context, _ node.None) (out Linked, err error) {
	c, _, err := m.course.Await(ctx)
	if err != nil {
		return out, err
	}
	if c.Phase != phaseLink || c.Node != m.n.Config.Name || m.host.DatabaseRuns() {
		return out, cluster.Refusal(cluster.CodeConflict, "no upgrade asks for the data of %s now", m.n.Config.Name)
	}
	m.linking.Lock()
	defer m.linking.Unlock()
	w := Wish{From: c.From, To: c.To}
	p, err := m.paths(w)
	if err != nil {
		return out, err
	}
	if info, err := patroni.InspectDataDir(p.fresh); err != nil || info.State != patroni.DataDirValid || !m.ours(p.fresh) {
		if err := m.make(ctx, p, w); err != nil {
			return out, err
		}
	}
	said, err := m.exec(ctx, p.work, filepath.Join(p.freshBin, "pg_upgrade"), m.upgradeArgs(ctx, p, w, false)...)
	if err != nil {
		m.n.Log.Error("pg_upgrade has failed", "said", said)
		return out, fmt.Errorf("take the data over: %w%s", err, whyFailed(p.fresh))
	}
	if err := m.carryConf(ctx, p); err != nil {
		return out, err
	}
	out.SystemID = patroni.SystemID(p.fresh)
	if out.SystemID == "" || out.SystemID == c.OldID {
		return out, errors.New("the new database has no system identifier of its own")
	}
	return out, nil
}

// whyFailed is what pg_upgrade's logs end with.
func whyFailed(fresh string) string {
	files, _ := filepath.Glob(filepath.Join(fresh, "pg_upgrade_output.d", "*", "log", "pg_upgrade_dump_*.log")) // the pattern is right
	for _, file := range files {
		if text, err := fsx.ReadFile(file); err == nil && strings.Contains(string(text), "error") {
			return ": " + tail(string(text))
		}
	}
	return ""
}

// carryConf takes over the settings that are in the data directory: those of ALTER SYSTEM, and
// those that initdb or an adoption has written, as the time zone and the order of dates. The new
// initdb has gone by this host. Those that the new version has not are left out.
func (m *Majors) carryConf(ctx context.Context, p paths) error {
	u := m.host.DatabaseUser()
	for from, to := range map[string]string{patroni.AutoConf: patroni.AutoConf, "postgresql.base.conf": "postgresql.conf"} {
		text, err := fsx.ReadFile(filepath.Join(p.old, from))
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return fmt.Errorf("read the old settings: %w", err)
		}
		if err := fsx.WriteFile(filepath.Join(p.fresh, to), text, 0o600, int(u.UID), int(u.GID)); err != nil {
			return err
		}
	}
	for range 50 {
		said, err := m.exec(ctx, "/", filepath.Join(p.freshBin, "postgres"), "-D", p.fresh, "-C", "max_connections")
		if err == nil {
			return nil
		}
		found := unknownRE.FindStringSubmatch(said)
		if found == nil {
			return fmt.Errorf("have the new version read the old settings: %w", err)
		}
		if err := m.comment(found[2], found[3]); err != nil {
			return err
		}
	}
	return errors.New("the new version does not read the old settings")
}

// comment makes a line of a configuration a comment.
func (m *Majors) comment(file, line string) error {
	u := m.host.DatabaseUser()
	user := fsx.ChosenBy(u.UID) // an include directive can name any file
	text, err := user.ReadFile(file)
	if err != nil {
		return fmt.Errorf("read settings: %w", err)
	}
	lines := strings.Split(string(text), "\n")
	at, err := strconv.Atoi(line)
	if err != nil || at < 1 || at > len(lines) {
		return fmt.Errorf("%s has no line %s", file, line)
	}
	lines[at-1] = "#" + lines[at-1]
	return user.WriteFrom(file, strings.NewReader(strings.Join(lines, "\n")), 0o600, int(u.UID), int(u.GID))
}

// tidy brings the new database to its best where it serves: extensions of its own version,
// and statistics, without which queries are slow.
func (m *Majors) tidy(ctx context.Context) error {
	data, bin := filepath.Clean(m.n.Config.Postgres.DataDir), m.n.Config.Postgres.BinDir
	if !m.ours(data) || !m.linking.TryLock() {
		return nil
	}
	defer m.linking.Unlock()
	where := []string{"--host=" + m.n.Paths.PostgresSocket(), fmt.Sprintf("--port=%d", m.n.Config.Ports.Postgres), "--username=" + patroni.Superuser}
	if script := filepath.Join(workDir(data), "update_extensions.sql"); fileExists(script) {
		if _, err := m.exec(ctx, "/", filepath.Join(bin, "psql"), append(where, "-X", "-q", "--dbname=postgres", "--file="+script)...); err != nil {
			return err
		}
	}
	// Statistics take minutes, and queries are slow without them; indexes may take hours.
	if err := errors.Join(m.putOrders(ctx, data), m.analyze(ctx, data, where)); err != nil {
		return err
	}
	if err := m.sortAnew(ctx, data); err != nil {
		return err
	}
	return m.unmark(data)
}

// analyze makes the statistics of all databases, once.
func (m *Majors) analyze(ctx context.Context, data string, where []string) error {
	done := filepath.Join(workDir(data), "analyzed")
	if fileExists(done) {
		return nil
	}
	// Each run starts again with the coarsest statistics, so a failed run is not repeated at once.
	if time.Now().Before(m.analyzeRetry) {
		return m.analyzeErr
	}
	for _, how := range statistics(m.n.Config.PGMajor()) {
		if _, err := m.exec(ctx, "/", filepath.Join(m.n.Config.Postgres.BinDir, "vacuumdb"), slices.Concat(where, []string{"--all", jobs()}, how)...); err != nil {
			m.analyzeErr, m.analyzeRetry = err, time.Now().Add(analyzePause)
			return err
		}
	}
	return fsx.WriteFile(done, nil, 0o600, fsx.Keep, fsx.Keep)
}

// statistics are the options of the runs of vacuumdb that bring a new database of this version
// its statistics.
func statistics(major int) [][]string {
	if major < firstWithStatistics {
		return [][]string{{"--analyze-in-stages"}}
	}
	// What tells autovacuum of changed rows is not taken over: the second run counts them.
	return [][]string{{"--analyze-in-stages", "--missing-stats-only"}, {"--analyze-only"}}
}

func fileExists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

// forget removes the old version with its data.
func (m *Majors) forget(ctx context.Context, w Wish) (none node.None, err error) {
	c, _, err := m.course.Fresh(ctx)
	if err != nil {
		return none, err
	}
	if c.Phase != phaseKept || c.From != w.From || m.n.Config.PGMajor() != c.To {
		return none, cluster.Refusal(cluster.CodeConflict, "%s may still need PostgreSQL %d: see pgha status", m.n.Config.Name, w.From)
	}
	old, err := dirOf(filepath.Clean(m.n.Config.Postgres.DataDir), c.To, c.From)
	if err != nil {
		return none, err
	}
	if err := pgtool.KillAllIn(ctx, old); err != nil {
		return none, err
	}
	if err := fsx.RemoveAll(old); err != nil {
		return none, fmt.Errorf("remove the data of PostgreSQL %d: %w", c.From, err)
	}
	if above := filepath.Dir(old); filepath.Base(above) == strconv.Itoa(c.From) {
		_ = fsx.Remove(above) // if there is nothing else in it
	}
	installed, err := host.InstalledHeld(ctx, c.From)
	if err != nil {
		return none, err
	}
	names := slices.DeleteFunc(installed, func(name string) bool {
		return !strings.HasPrefix(name, "postgresql-") || !strings.Contains(name+"-", fmt.Sprintf("-%d-", c.From))
	})
	if len(names) == 0 {
		return none, nil
	}
	return none, m.host.RemovePackages(context.WithoutCancel(ctx), names...)
}
