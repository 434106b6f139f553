package backup

import (
	"cmp"
	"context"
	"crypto/hkdf"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"
	"time"

	"pgha/api"
	"pgha/internal/base/diskuse"
	"pgha/internal/base/host"
	"pgha/internal/base/poll"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/node"
	"pgha/internal/node/programs"
	"pgha/internal/ops"
	"pgha/internal/ops/switchover"
	"pgha/internal/pg/patroni"
	"pgha/internal/pg/pgbackrest"
)

const (
	// primaryApplyTimeout limits the wait for the primary to apply a new archive_command.
	primaryApplyTimeout = time.Minute
	// replicaApplyTimeout limits the wait for a replica's daemon to read new settings.
	replicaApplyTimeout = 10 * time.Second
	applyPollInterval   = 200 * time.Millisecond
)

// Tasks that run while backups are being enabled.
var (
	// ConnectTask accesses a repository from one node, before the cluster uses it.
	ConnectTask = node.Task[ConnectRequest, ConnectResponse]{Name: "try-backup-store", Timeout: programs.PackagesTimeout}
	// CheckArchivingTask makes the primary archive one WAL segment.
	CheckArchivingTask = node.Task[node.None, node.None]{Name: "check-archiving", Timeout: 3 * time.Minute}
)

// ConnectRequest holds a repository and its credentials.
type ConnectRequest struct {
	Settings Settings `json:"settings"`
	Secrets  Secrets  `json:"secrets"`
	// Create initializes the repository for the node's database.
	Create bool `json:"create,omitempty"`
}

// ConnectResponse is the result of [ConnectTask].
type ConnectResponse struct {
	// Mark is the repository's fingerprint. It is equal on all nodes that reach the same repository.
	Mark string `json:"mark"`
}

// archiveSettings are archive_mode, archive_command and archive_library.
type archiveSettings struct {
	Mode, Command, Library string
}

// decideEnable returns an error if backups cannot be enabled. conf is pgBackRest's configuration file. Another tool's archiving
// is never replaced as a side effect.
func decideEnable(leader string, a archiveSettings, conf string) error {
	switch {
	case leader == "":
		return cluster.Errorf(cluster.CodeConflict, "there is no primary, and backups need one: see pgha status")
	case a.Mode != "on":
		return cluster.Errorf(cluster.CodeConflict,
			"archive_mode is %s, but backups need it on, which requires a restart of PostgreSQL: repeat the command with --restart", a.Mode)
	case a.Library != "":
		return cluster.Errorf(cluster.CodeConflict, "another tool archives the WAL (archive_library is %s), and only one can: pgha config unset postgresql.archive_library, then repeat",
			a.Library)
	case a.Command != "" && !pgbackrest.IsPushCommand(a.Command, conf) && a.Command != patroni.NoopArchiveCommand:
		return cluster.Errorf(cluster.CodeConflict, "another tool archives the WAL (archive_command is %s), and only one can: "+
			"disable it with pgha config set postgresql.archive_command=%s, then repeat",
			a.Command, patroni.NoopArchiveCommand)
	}
	return nil
}

// applyRequest returns the settings that result from req.
func (s storedSettings) applyRequest(req api.BackupOnRequest, now time.Time) (next storedSettings, unchanged bool, err error) {
	before := s
	refuse := func(format string, args ...any) (storedSettings, bool, error) {
		return next, false, cluster.Errorf(cluster.CodeBadRequest, format, args...)
	}
	if req.Store == "" && before.On && before.Settings.Store != "" {
		return refuse("backups are kept in %s: name that repository to change the schedule. "+
			"To use the data nodes' own disks instead, first run pgha backup off", before.Settings.Store)
	}
	store := pgbackrest.Store{Kind: pgbackrest.Directory}
	next = before
	next.On, next.Default, next.Settings.Store = true, req.Default, ""
	if req.Store != "" {
		if store, err = pgbackrest.ParseStore(req.Store); err != nil {
			return refuse("%s", err)
		}
		next.Settings.Store = store.String()
	}
	next.Settings.At, next.Settings.Full = cmp.Or(req.At, before.Settings.At), cmp.Or(req.Full, before.Settings.Full)
	next.Settings.KeepDays = cmp.Or(req.Keep, before.Settings.KeepDays)
	if err := pgbackrest.CheckIdentity(store.Kind, req.Identity, req.ClientID, req.Key != ""); err != nil {
		return refuse("%s", err)
	}
	switch {
	case req.Identity:
		next.Secrets.Key = pgbackrest.IdentityKey(req.ClientID)
	case store.Kind == pgbackrest.Directory:
		next.Secrets.Key = pgbackrest.Key{}
	case req.Key != "" && store.Kind == pgbackrest.Azure:
		next.Secrets.Key.ID = ""
		next.Secrets.Key.Secret, err = pgbackrest.ParseAzureKey(req.Key)
		if err != nil {
			return refuse("%s", err)
		}
	case req.Key != "":
		next.Secrets.Key = pgbackrest.Key{ID: req.KeyID, Secret: req.Key}
	case before.Settings.Store != next.Settings.Store:
		return refuse("the repository needs an access key: pass it with --key-file, or use --identity on Azure")
	}
	if err := next.Secrets.Key.CheckForBackups(now); err != nil {
		return refuse("%s", err)
	}
	if next.Settings.Store != before.Settings.Store || next.Secrets != before.Secrets {
		next.KeyShown = time.Time{} // the recovery key changes
	}
	if err := next.Settings.Validate(); err != nil {
		return refuse("%s", err)
	}
	if !before.On || before.Settings.Store != next.Settings.Store {
		next.Since = now.UTC().Truncate(time.Second)
	}
	return next, next == before, nil
}

// enablePreflight is the change that pgha backup on will make, and the nodes involved.
type enablePreflight struct {
	next      storedSettings
	unchanged bool
	keyOnly   bool // no primary is serving, and only the access key changes
	before    storedSettings
	probe     probeLevel
	rev       int64
	primary   cluster.Member   // with keyOnly, this node
	others    []cluster.Member // the other data nodes
}

// isKeyChangeOnly reports whether next differs from v only in the access key.
func (s storedSettings) isKeyChangeOnly(next storedSettings) bool {
	keyChanged := next.Secrets.Key != s.Secrets.Key
	next.Secrets.Key, next.KeyShown = s.Secrets.Key, s.KeyShown
	return s.On && keyChanged && next == s
}

// decideChangeAllowed refuses a change of the backup settings while a restore overwrites the database. The restore needs the
// repository to resume or roll back.
func decideChangeAllowed(r *api.Restoring) error {
	if r == nil || r.Serves {
		return nil
	}
	return cluster.Errorf(cluster.CodeConflict, "%s has not finished and needs the current backup settings: finish it with %s first, "+
		"then repeat",
		r.What, r.GoOn)
}

func (m *Manager) preflightEnable(ctx context.Context, n *node.Node, req api.BackupOnRequest) (out enablePreflight, err error) {
	before, rev, err := m.fetchSettings(ctx)
	if err != nil {
		return out, err
	}
	if before.Secrets.Passphrase == "" {
		before.Secrets.Passphrase, err = firstPassphrase(n)
		if err != nil {
			return out, err
		}
	}
	out.before, out.rev = before, rev
	out.next, out.unchanged, err = before.applyRequest(req, time.Now())
	if err != nil {
		return out, err
	}
	if err := checkIdentitySupport(ctx, n, before, out.next); err != nil {
		return out, err
	}
	// A restore that stopped on a rejected key needs a new key.
	keyOnly := before.isKeyChangeOnly(out.next)
	refusal := decideChangeAllowed(n.World().Restoring)
	if refusal != nil && !keyOnly {
		return out, refusal
	}
	if out.next.Settings.Store == "" {
		if placed := decidePlacement(out.next, n.World(), time.Now()); placed != out.next {
			out.next, out.unchanged = placed, false
		}
	}
	h, _, err := switchover.Observe(ctx, n)
	out.keyOnly = keyOnly && (refusal != nil || err != nil || h.Leader == "")
	if out.keyOnly {
		out.primary, err = n.Member(n.Config.Name)
		out.others = m.dataNodesExcept(n.Config.Name)
		return out, err
	}
	if err != nil {
		return out, err
	}
	var a archiveSettings
	if h.Leader != "" {
		out.primary, err = n.Member(h.Leader)
		if err != nil {
			return out, err
		}
		if a, err = queryArchiveSettings(ctx, n, out.primary); err != nil {
			return out, err
		}
	}
	out.others, out.probe = m.dataNodesExcept(h.Leader), decideProbeLevel(before, out.next)
	return out, decideEnable(h.Leader, a, n.Paths.BackupConf())
}

// firstPassphrase returns the passphrase for all repositories of a cluster that has stored none yet.
// It is derived instead of random, so that a repeated command opens the repository that a failed attempt created.
func firstPassphrase(n *node.Node) (string, error) {
	key, err := hkdf.Key(sha256.New, n.EncryptionKey[:], []byte(n.State.ClusterID), "repository passphrase", 26)
	if err != nil {
		return "", fmt.Errorf("derive the repository passphrase: %w", err)
	}
	return hex.EncodeToString(key), nil
}

// preflightAndProbe tests the requested repository and returns the change to store. It changes no setting.
func (m *Manager) preflightAndProbe(ctx context.Context, n *node.Node, r *ops.Run, req api.BackupOnRequest) (enablePreflight, error) {
	tested, err := m.preflightEnable(ctx, n, req)
	if err != nil {
		return tested, err
	}
	replicas, err := connectFromAllNodes(ctx, n, r, tested)
	if err != nil || tested.probe == probeNone {
		return tested, err
	}
	if err := probeFromAllNodes(ctx, n, r, tested, replicas); err != nil {
		return tested, err
	}
	// The test can take hours, during which the primary may change or a restore may start.
	o, err := m.preflightEnable(ctx, n, req)
	automatic := o.before.On && o.before.Default // the default backups may have started meanwhile
	if err == nil && (o.before.On != tested.before.On || o.before.Settings != tested.before.Settings) && !automatic {
		err = cluster.Errorf(cluster.CodeConflict, "the backup settings were changed during the test: check pgha backup, then repeat")
	}
	return o, err
}

func (m *Manager) dataNodesExcept(name string) []cluster.Member {
	return slices.DeleteFunc(slices.Clone(m.n.World().Members),
		func(member cluster.Member) bool { return member.Role != cluster.RoleData || member.Name == name })
}

func queryArchiveSettings(ctx context.Context, n *node.Node, m cluster.Member) (a archiveSettings, err error) {
	c, err := n.ConnectPostgres(ctx, m, "postgres")
	if err != nil {
		return a, fmt.Errorf("query PostgreSQL on %s: %w", m.Name, err)
	}
	defer func() { _ = c.Close(context.WithoutCancel(ctx)) }()
	// With archive_mode off, PostgreSQL hides the command.
	err = c.QueryRow(ctx, "SELECT current_setting('archive_mode'), coalesce(nullif(current_setting('archive_command'), '(disabled)'), ''), coalesce(current_setting('archive_library', true), '')").
		Scan(&a.Mode, &a.Command, &a.Library)
	if err != nil {
		return a, fmt.Errorf("query PostgreSQL on %s: %w", m.Name, err)
	}
	return a, nil
}

func (m *Manager) planEnable(ctx context.Context, n *node.Node, req api.BackupOnRequest) (api.Plan, error) {
	o, err := m.preflightEnable(ctx, n, req)
	if err != nil {
		return api.Plan{}, err
	}
	nodes := []string{o.primary.Name}
	for _, member := range o.others {
		nodes = append(nodes, member.Name)
	}
	slices.Sort(nodes)
	if o.keyOnly {
		return api.Plan{Title: "Access " + o.next.Settings.Store + " with a new key",
				Steps: []string{fmt.Sprintf("The new key is tested from %s and replaces the old key.",
					strings.Join(nodes, " and "))}},
			nil
	}
	p := api.Plan{Title: "Keep backups " + o.next.describeLocation()}
	if o.next.Secrets.Key.IsIdentity() {
		p.Steps = append(p.Steps, "Each data node obtains access with its VM's managed identity, through Azure's metadata service.")
	}
	if !o.unchanged && o.next.usesLocalRepos() {
		p.Steps = append(p.Steps, fmt.Sprintf("If missing, pgBackRest is installed on %s.", strings.Join(nodes, " and ")),
			"PostgreSQL starts archiving its WAL to these disks. It is not restarted.")
		p.Warning = localReposWarning
	} else if !o.unchanged {
		p.Steps = append(p.Steps,
			fmt.Sprintf("The repository is tested from %s; pgBackRest is installed if it is missing.", strings.Join(nodes, " and ")))
		if o.probe != probeNone {
			p.Steps = append(p.Steps, "Nothing changes unless the repository passes a test: "+o.probe.steps()+".")
		}
		p.Steps = append(p.Steps, "PostgreSQL starts archiving its WAL to the repository. It is not restarted.")
	}
	p.Steps = append(p.Steps, "A full backup is taken if there is none. Schedule: "+o.next.Settings.describeSchedule()+".")
	return p, nil
}

const localReposWarning = "these backups are lost if both data nodes are lost. For an off-site repository: pgha backup on STORE"

// describeLocation returns the backups' location for messages.
func (s storedSettings) describeLocation() string {
	if !s.usesLocalRepos() {
		return "in " + s.Settings.Store
	}
	return "on the disks of " + strings.Join(s.repoNodes(), " and ")
}

// repoNodes returns the nodes with a node-local repository, or nil with an external repository.
func (s storedSettings) repoNodes() []string {
	if !s.usesLocalRepos() {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(s.Disks[:]), func(name string) bool { return name == "" })
}

// enable turns on WAL archiving and takes the first backup.
func (m *Manager) enable(ctx context.Context, n *node.Node, r *ops.Run, req api.BackupOnRequest) (out api.BackupResult, err error) {
	o, err := m.preflightAndProbe(ctx, n, r, req)
	if err != nil {
		return out, err
	}
	if o.keyOnly {
		if err := m.putSettings(ctx, o.next, o.rev); err != nil {
			return out, err
		}
		n.Event(api.EventSecrets, "", r.Actor(), "the access key of the backup repository was changed")
		r.Report("the new access key is in use. The recovery key has changed too: save it with pgha backup key")
		out.Node = n.Config.Name
		if w := n.World().Backups; w != nil && w.Last != nil {
			out.Backup = *w.Last
		}
		return out, nil
	}
	if !o.unchanged {
		before, _ := m.settings.get()
		if err := m.putSettings(ctx, o.next, o.rev); err != nil {
			return out, err
		}
		n.Event(api.EventConfig, "", r.Actor(), "backups are on, %s", o.next.describeLocation())
		if before.usesLocalRepos() && !o.next.usesLocalRepos() {
			r.Report("the backups on the disks of %s are kept: once the new backups go back far enough, delete %s there",
				strings.Join(before.repoNodes(), " and "), localRepoDir(n))
		}
	}
	r.IfAborted("backups are on, and unarchived WAL accumulates on the disk: repeat the command, or revert with pgha backup off")
	if err := awaitSettingsApplied(ctx, n, o); err != nil {
		return out, err
	}
	isPushCommand := func(command string) bool { return pgbackrest.IsPushCommand(command, n.Paths.BackupConf()) }
	if err := awaitArchiveCommand(ctx, n, o.primary, isPushCommand); err != nil {
		return out, err
	}
	r.Report("%s: archiving the first WAL file", o.primary.Name)
	if _, err := CheckArchivingTask.RunOn(ctx, n, o.primary, node.None{}); err != nil {
		return out, err
	}
	if !o.next.usesLocalRepos() {
		return m.ensureFullBackup(ctx, n, r, o.next, o.primary, func() (api.BackupResult, error) {
			return m.backUpToExternalRepo(ctx, n, r, api.BackupRequest{Full: true})
		})
	}
	for _, member := range append([]cluster.Member{o.primary}, o.others...) {
		if o.next.repoNumber(member.Name) == 0 {
			continue
		}
		backup, err := m.ensureFullBackup(ctx, n, r, o.next, member,
			func() (api.BackupResult, error) { return backUpOnNode(ctx, n, r, member, kindFull) })
		if err != nil && member.Name != o.primary.Name {
			r.Report("%s has no backup yet and will take one as soon as possible: %v", member.Name, err)
			continue
		}
		if err != nil {
			return out, err
		}
		out = backup
	}
	return out, nil
}

// ensureFullBackup calls backUp unless the member has a full backup taken since archiving started.
func (m *Manager) ensureFullBackup(
	ctx context.Context, n *node.Node, r *ops.Run, v storedSettings, member cluster.Member, backUp func() (api.BackupResult, error),
) (api.BackupResult, error) {
	s, err := StateTask.RunOn(ctx, n, member, node.None{})
	if err != nil {
		return api.BackupResult{}, err
	}
	for _, backup := range slices.Backward(s.Backups) {
		if backup.Full && !backup.Started.Before(v.Since) && !isFuture(backup.Ended, correctedNow(m.n)) {
			r.Report("a full backup from %s already exists", backup.Ended.Local().Format(time.DateTime))
			return api.BackupResult{Node: member.Name, Backup: backup}, nil
		}
	}
	return backUp()
}

// connectFromAllNodes runs [ConnectTask] on all data nodes, first on the primary, which initializes the repository. All must
// reach the same repository: a mount may be missing on a node. It returns the other reachable nodes.
func connectFromAllNodes(ctx context.Context, n *node.Node, r *ops.Run, o enablePreflight) (reachable []cluster.Member, err error) {
	req := ConnectRequest{Settings: o.next.Settings, Secrets: o.next.Secrets, Create: !o.keyOnly}
	if o.keyOnly {
		r.Report("%s: testing the key", o.primary.Name)
	} else {
		r.Report("%s: preparing to keep backups %s", o.primary.Name, o.next.describeLocation())
	}
	first, err := ConnectTask.RunOn(ctx, n, o.primary, req)
	var refusal *cluster.Error
	if errors.As(err, &refusal) { // only the refusal's own message reaches the user
		return nil, cluster.Errorf(refusal.Code, "%s: %s", o.primary.Name, refusal.Message)
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", o.primary.Name, err)
	}
	req.Create = false
	for _, m := range o.others {
		r.Report("%s: checking the repository", m.Name)
		got, err := ConnectTask.RunOn(ctx, n, m, req)
		switch {
		case errors.As(err, &refusal):
			return nil, cluster.Errorf(refusal.Code, "%s: %s", m.Name, refusal.Message)
		case err != nil && m.Name == n.Config.Name:
			return nil, fmt.Errorf("%s: %w", m.Name, err)
		case err != nil:
			r.Report("%s does not answer; it applies the settings when it returns", m.Name)
		case got.Mark != first.Mark:
			return nil, cluster.Errorf(cluster.CodeConflict,
				"%s and %s do not reach the same repository at %s: mount the same directory on both, then repeat",
				o.primary.Name, m.Name, o.next.Settings.Store)
		default:
			reachable = append(reachable, m)
		}
	}
	return reachable, nil
}

// awaitSettingsApplied waits until the data nodes use the new settings; a stale node would write the first backup to the previous
// repository. Only the primary is required.
func awaitSettingsApplied(ctx context.Context, n *node.Node, o enablePreflight) error {
	for _, m := range append([]cluster.Member{o.primary}, o.others...) {
		start := time.Now()
		err := poll.Until(ctx, applyPollInterval, primaryApplyTimeout, func() (bool, error) {
			p, err := ProgressTask.RunOn(ctx, n, m, node.None{})
			catchesUpLater := m.Name != o.primary.Name && (err != nil || time.Since(start) > replicaApplyTimeout)
			return err == nil && p.Since.Equal(o.next.Since) || catchesUpLater, nil
		})
		if errors.Is(err, poll.ErrTimeout) {
			return cluster.Errorf(cluster.CodeUnavailable, "%s did not apply the backup settings within %s: see pgha status there",
				m.Name, primaryApplyTimeout)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// awaitArchiveCommand waits until m's archive_command matches.
func awaitArchiveCommand(ctx context.Context, n *node.Node, m cluster.Member, matches func(command string) bool) error {
	ctx, cancel := context.WithTimeoutCause(ctx, primaryApplyTimeout,
		fmt.Errorf("PostgreSQL on %s did not apply its archive_command within %s: see pgha status", m.Name, primaryApplyTimeout))
	defer cancel()
	return poll.Until(ctx, applyPollInterval, 0, func() (bool, error) {
		a, err := queryArchiveSettings(ctx, n, m)
		return err == nil && matches(a.Command), nil
	})
}

// connectRepo runs [ConnectTask] on this node.
func (m *Manager) connectRepo(ctx context.Context, req ConnectRequest) (out ConnectResponse, err error) {
	if _, err := os.Stat(pgbackrest.Program); errors.Is(err, fs.ErrNotExist) {
		if err := m.deps.Install(ctx); err != nil {
			m.n.Log.Warn("pgBackRest cannot be installed", "err", err)
			return out, cluster.Errorf(cluster.CodeConflict, "pgBackRest cannot be installed (%s): install the package pgbackrest there",
				aptErrorLine(err.Error()))
		}
	}
	if req.Settings.Store == "" {
		return out, cmp.Or(checkNotTemporary(localRepoDir(m.n)), m.checkLocalSpace(ctx))
	}
	store, err := pgbackrest.ParseStore(req.Settings.Store)
	if err != nil {
		return out, cluster.Errorf(cluster.CodeBadRequest, "%s", err)
	}
	if store.Kind == pgbackrest.Directory {
		if err := checkDirExists(store.Path); err != nil {
			return out, err
		}
	}
	key := req.Secrets.Key
	if key.IsIdentity() {
		if err := m.renewSAS(ctx, sasScope{req.Settings.Store, key}); err != nil {
			return out, cluster.Errorf(cluster.CodeConflict, "%s", err)
		}
		m.n.Wake() // the SAS in use may have been revoked
	}
	path := m.n.Paths.BackupConf() + ".try"
	repo, err := m.writeConfig(path, storedSettings{Settings: req.Settings, Secrets: req.Secrets}, nil)
	if err != nil {
		return out, err
	}
	defer func() { err = errors.Join(err, os.Remove(path)) }()
	r := m.runner(path)
	if err := r.Ping(ctx, repo); err != nil {
		return out, toRefusal(key.ExplainRejection(err)) // the next steps would take minutes to fail
	}
	if req.Create {
		if err := m.createStanza(ctx, r); err != nil {
			return out, toRefusal(key.ExplainRejection(err))
		}
	}
	out.Mark, err = r.Fingerprint(ctx, repo)
	return out, toRefusal(err)
}

// aptErrorLine extracts the cause of a failure from apt's output.
func aptErrorLine(text string) string {
	lines := strings.Split(strings.TrimSpace(text), "\n")
	i := max(0, slices.IndexFunc(lines, func(line string) bool { return strings.HasPrefix(line, "E: ") }))
	return strings.TrimSpace(strings.TrimPrefix(lines[i], "E: "))
}

// checkLocalSpace returns an error if a backup does not fit on this node's disk.
func (m *Manager) checkLocalSpace(ctx context.Context) error {
	size, err := m.deps.DatabaseSize(ctx)
	if err != nil {
		return err
	}
	free, total, err := host.DiskFree(localRepoDir(m.n))
	if err != nil {
		return err
	}
	if need := spaceForBackup(size, nil, true); need > int64(free) {
		return noSpaceError(need, int64(free))
	}
	if node.AdmitCopy(diskuse.Space{Free: free, Total: total}, uint64(size), diskuse.Roomy) != nil {
		err = cluster.Errorf(cluster.CodeConflict, "a backup would nearly fill the disk (%s free): enlarge the disk, "+
			"or use an off-site repository with pgha backup on STORE",
			config.FormatBytes(free))
	}
	return err
}

const statTimeout = 10 * time.Second

// checkDirExists returns an error if dir is missing, unreachable or on a temporary disk. stat can block forever on a network mount.
func checkDirExists(dir string) error {
	found := make(chan bool, 1)
	go func() {
		st, err := os.Stat(dir)
		found <- err == nil && st.IsDir()
	}()
	select {
	case exists := <-found:
		if exists {
			return checkNotTemporary(dir)
		}
		return cluster.Errorf(cluster.CodeConflict, "there is no directory %s: create or mount it, and make the user postgres its owner", dir)
	case <-time.After(statTimeout):
		return cluster.Errorf(cluster.CodeConflict, "the directory %s does not answer: check its file server", dir)
	}
}

// toRefusal converts a pgBackRest error to a refusal, which other nodes forward unchanged.
func toRefusal(err error) error {
	if e, ok := errors.AsType[*pgbackrest.Error](err); ok {
		return cluster.Errorf(cluster.CodeConflict, "%s", e.Message)
	}
	return err
}

func (m *Manager) checkArchiving(ctx context.Context, _ node.None) (none node.None, err error) {
	if v, _ := m.settings.get(); v.On && v.usesLocalRepos() {
		if err := m.prepareLocalRepos(ctx, v); err != nil {
			return none, toRefusal(err)
		}
	}
	return none, toRefusal(m.runner(m.n.Paths.BackupConf()).Check(ctx))
}

// describeSchedule formats the schedule and the retention.
func (s Settings) describeSchedule() string {
	return fmt.Sprintf("daily after %s, full on %s; retention %d days",
		cmp.Or(s.At, defaultAt), s.fullDays(), s.RetentionDays())
}

func (m *Manager) planDisable(_ context.Context, n *node.Node, _ node.None) (api.Plan, error) {
	v, _ := m.settings.get()
	if !v.On {
		return api.Plan{Title: "Turn backups off"}, nil
	}
	if err := decideChangeAllowed(n.World().Restoring); err != nil {
		return api.Plan{}, err
	}
	return api.Plan{
		Title:   "Turn backups off",
		Steps:   []string{"PostgreSQL stops archiving WAL " + v.describeLocation() + ".", "Existing backups are kept and can be restored."},
		Warning: "data written from now on cannot be restored if it is lost or deleted.",
	}, nil
}

// disable turns backups off. It deletes no backup.
func (m *Manager) disable(ctx context.Context, n *node.Node, r *ops.Run, _ node.None) (none node.None, err error) {
	v, rev, err := m.fetchSettings(ctx)
	if err != nil {
		return none, err
	}
	if !v.On && !m.isAutoEnablePending() {
		r.Report("backups are already off")
		return none, nil
	}
	if !v.On {
		if err := m.putSettings(ctx, v, rev); err != nil {
			return none, err
		}
		n.Event(api.EventConfig, "", r.Actor(), "no backups will start automatically")
		r.Report("no backups will start automatically: turn them on with pgha backup on")
		return none, m.publishStatus(ctx, api.Backups{})
	}
	if err := decideChangeAllowed(n.World().Restoring); err != nil {
		return none, err
	}
	v.On = false
	if err := m.putSettings(ctx, v, rev); err != nil {
		return none, err
	}
	n.Event(api.EventConfig, "", r.Actor(), "backups are off; existing backups %s are kept", v.describeLocation())
	r.Report("backups are off; existing backups %s are kept", v.describeLocation())
	return none, m.publishStatus(ctx, api.Backups{Store: v.Settings.Store, Disks: v.repoNodes()})
}
