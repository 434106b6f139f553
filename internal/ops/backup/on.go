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
	"pgha/internal/base/host"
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
	// takenWithin is how long the primary has for taking another archive_command.
	takenWithin = time.Minute
	// knownWithin is how long a replica's node has for reading the settings.
	knownWithin = 10 * time.Second
	// takenPoll is the pause between two looks whether it has.
	takenPoll = 200 * time.Millisecond
)

// What a node does when backups are switched on.
var (
	// TryTask tries a store from a node, before the cluster goes by it.
	TryTask = node.Task[TryRequest, TryAnswer]{Name: "try-backup-store", Limit: programs.PackagesTimeout}
	// CheckTask has the primary bring a WAL file to the store.
	CheckTask = node.Task[node.None, node.None]{Name: "check-archiving", Limit: 3 * time.Minute}
)

// TryRequest is a store with what opens it.
type TryRequest struct {
	Settings Settings `json:"settings"`
	Secrets  Secrets  `json:"secrets"`
	// Create prepares the store for the database that runs there.
	Create bool `json:"create,omitempty"`
}

// TryAnswer says what a node has found.
type TryAnswer struct {
	// Mark is the same on all nodes that reach the same store.
	Mark string `json:"mark"`
}

// archiving is what PostgreSQL does with its WAL.
type archiving struct {
	Mode, Command, Library string
}

// decideOn says why backups cannot be switched on, or nil. conf is pgBackRest's
// configuration file. What somebody else keeps of the WAL is never ended by the way.
func decideOn(leader string, a archiving, conf string) error {
	switch {
	case leader == "":
		return cluster.Refusal(cluster.CodeConflict, "there is no primary now, and backups begin there: see pgha status")
	case a.Mode != "on":
		return cluster.Refusal(cluster.CodeConflict, "archive_mode is %s here, and backups need it to be on, which takes one restart of PostgreSQL: repeat the command with --restart, which does that first", a.Mode)
	case a.Library != "":
		return cluster.Refusal(cluster.CodeConflict, "another tool archives the WAL (archive_library is %s), and only one can: pgha config unset postgresql.archive_library, then repeat", a.Library)
	case a.Command != "" && !pgbackrest.IsPushCommand(a.Command, conf) && a.Command != patroni.ArchiveNothing:
		return cluster.Refusal(cluster.CodeConflict, "another tool archives the WAL (archive_command is %s), and only one can: to end that, pgha config set postgresql.archive_command=%s, then repeat", a.Command, patroni.ArchiveNothing)
	}
	return nil
}

// wanted is what a request comes to; same says that the cluster goes by it already.
func (v stored) wanted(req api.BackupOnRequest, now time.Time) (next stored, same bool, err error) {
	before := v
	refuse := func(format string, args ...any) (stored, bool, error) {
		return next, false, cluster.Refusal(cluster.CodeBadRequest, format, args...)
	}
	if req.Store == "" && before.On && before.Settings.Store != "" {
		return refuse("backups are kept in %s: name it to change when they are made. To keep them on the data nodes' own disks instead, end them first: pgha backup off", before.Settings.Store)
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
	switch {
	case store.Kind == pgbackrest.Directory:
		next.Secrets.Key = pgbackrest.Key{}
	case req.Key != "" && store.Kind == pgbackrest.Azure:
		next.Secrets.Key.ID = ""
		if next.Secrets.Key.Secret, err = pgbackrest.AzureKey(req.Key); err != nil {
			return refuse("%s", err)
		}
	case req.Key != "":
		next.Secrets.Key = pgbackrest.Key{ID: req.KeyID, Secret: req.Key}
	case before.Settings.Store != next.Settings.Store:
		return refuse("the store needs a key: name a file that holds it with --key-file")
	}
	if err := next.Secrets.Key.CheckForBackups(now); err != nil {
		return refuse("%s", err)
	}
	if next.Settings.Store != before.Settings.Store || next.Secrets != before.Secrets {
		next.KeyShown = time.Time{} // it is another one
	}
	if err := next.Settings.Validate(); err != nil {
		return refuse("%s", err)
	}
	if !before.On || before.Settings.Store != next.Settings.Store {
		next.Since = now.UTC().Truncate(time.Second)
	}
	return next, next == before, nil
}

// beginning is what is known when backups are to be switched on.
type beginning struct {
	next    stored
	same    bool
	rekeyed bool // nobody serves, and nothing but the store's key is another one
	before  stored
	proof   proofLevel
	rev     int64
	primary cluster.Member   // or who tries another key
	others  []cluster.Member // the other data nodes
}

// rekeyed says whether next is v with another key to the same store.
func (v stored) rekeyed(next stored) bool {
	another := next.Secrets.Key != v.Secrets.Key
	next.Secrets.Key, next.KeyShown = v.Secrets.Key, v.KeyShown
	return v.On && another && next == v
}

// decideChange says why backups have to stay as they are, or nil: a restore that overwrites the
// database has nothing else to go on with, or back.
func decideChange(r *api.Restoring) error {
	if r == nil || r.Serves {
		return nil
	}
	return cluster.Refusal(cluster.CodeConflict, "%s is under way, and needs the backups as they are: end it with %s first, then repeat", r.What, r.GoOn)
}

func (b *Backups) begin(ctx context.Context, n *node.Node, req api.BackupOnRequest) (out beginning, err error) {
	before, rev, err := b.current(ctx)
	if err != nil {
		return out, err
	}
	if before.Secrets.Passphrase == "" {
		if before.Secrets.Passphrase, err = firstPassphrase(n); err != nil {
			return out, err
		}
	}
	out.before, out.rev = before, rev
	if out.next, out.same, err = before.wanted(req, time.Now()); err != nil {
		return out, err
	}
	// A restore that has stopped for want of a key needs another one.
	rekeys := before.rekeyed(out.next)
	stays := decideChange(n.World().Restoring)
	if stays != nil && !rekeys {
		return out, stays
	}
	if out.next.Settings.Store == "" {
		if disks := decideDisks(out.next.Disks, n.DataNodes()); disks != out.next.Disks {
			out.next.Disks, out.same = disks, false
		}
	}
	h, _, err := switchover.Observe(ctx, n)
	if out.rekeyed = rekeys && (stays != nil || err != nil || h.Leader == ""); out.rekeyed {
		out.primary, err = n.Member(n.Config.Name)
		out.others = b.otherThan(n.Config.Name)
		return out, err
	}
	if err != nil {
		return out, err
	}
	var a archiving
	if h.Leader != "" {
		if out.primary, err = n.Member(h.Leader); err != nil {
			return out, err
		}
		if a, err = archivingOf(ctx, n, out.primary); err != nil {
			return out, err
		}
	}
	out.others, out.proof = b.otherThan(h.Leader), decideProof(before, out.next)
	return out, decideOn(h.Leader, a, n.Paths.BackupConf())
}

// firstPassphrase returns the passphrase for all repositories of a cluster that has stored none yet.
// It is derived instead of random, so that a repeated command opens the repository that a failed attempt created.
func firstPassphrase(n *node.Node) (string, error) {
	key, err := hkdf.Key(sha256.New, n.Sealing[:], []byte(n.State.ClusterID), "repository passphrase", 26)
	if err != nil {
		return "", fmt.Errorf("derive the repository passphrase: %w", err)
	}
	return hex.EncodeToString(key), nil
}

// beginProven tests the requested repository and returns the change to store. It changes no setting.
func (b *Backups) beginProven(ctx context.Context, n *node.Node, r *ops.Run, req api.BackupOnRequest) (beginning, error) {
	tested, err := b.begin(ctx, n, req)
	if err != nil {
		return tested, err
	}
	replicas, err := tryStore(ctx, n, r, tested)
	if err != nil || tested.proof == proveNothing {
		return tested, err
	}
	if err := proveStore(ctx, n, r, tested, replicas); err != nil {
		return tested, err
	}
	// The test can take hours, during which the primary may change or a restore may start.
	o, err := b.begin(ctx, n, req)
	automatic := o.before.On && o.before.Default // the default backups may have started meanwhile
	if err == nil && (o.before.On != tested.before.On || o.before.Settings != tested.before.Settings) && !automatic {
		err = cluster.Refusal(cluster.CodeConflict, "the backup settings were changed during the test: check pgha backup, then repeat")
	}
	return o, err
}

// otherThan are the data nodes but one.
func (b *Backups) otherThan(name string) []cluster.Member {
	return slices.DeleteFunc(slices.Clone(b.n.World().Members), func(m cluster.Member) bool { return m.Role != cluster.RoleData || m.Name == name })
}

func archivingOf(ctx context.Context, n *node.Node, m cluster.Member) (a archiving, err error) {
	c, err := n.Postgres(ctx, m, "postgres")
	if err != nil {
		return a, fmt.Errorf("ask PostgreSQL on %s: %w", m.Name, err)
	}
	defer func() { _ = c.Close(context.WithoutCancel(ctx)) }()
	// Without archive_mode the command is not told.
	err = c.QueryRow(ctx, "SELECT current_setting('archive_mode'), coalesce(nullif(current_setting('archive_command'), '(disabled)'), ''), coalesce(current_setting('archive_library', true), '')").
		Scan(&a.Mode, &a.Command, &a.Library)
	if err != nil {
		return a, fmt.Errorf("ask PostgreSQL on %s: %w", m.Name, err)
	}
	return a, nil
}

func (b *Backups) planOn(ctx context.Context, n *node.Node, req api.BackupOnRequest) (api.Plan, error) {
	o, err := b.begin(ctx, n, req)
	if err != nil {
		return api.Plan{}, err
	}
	nodes := []string{o.primary.Name}
	for _, m := range o.others {
		nodes = append(nodes, m.Name)
	}
	slices.Sort(nodes)
	if o.rekeyed {
		return api.Plan{Title: "Open " + o.next.Settings.Store + " with another key", Steps: []string{fmt.Sprintf("The key is tried from %s, and takes the place of the former one.", strings.Join(nodes, " and "))}}, nil
	}
	p := api.Plan{Title: "Keep backups " + o.next.place()}
	if !o.same && o.next.onDisks() {
		p.Steps = append(p.Steps, fmt.Sprintf("PgBackRest is installed on %s, where it is missing.", strings.Join(nodes, " and ")),
			"PostgreSQL brings all its WAL to these disks from now on. It is not restarted.")
		p.Warning = lastingWords
	} else if !o.same {
		p.Steps = append(p.Steps, fmt.Sprintf("The store is tried from %s, where pgBackRest is installed if it is missing.", strings.Join(nodes, " and ")))
		if o.proof != proveNothing {
			p.Steps = append(p.Steps, "Nothing changes unless the repository passes a test: "+o.proof.steps()+".")
		}
		p.Steps = append(p.Steps, "PostgreSQL brings all its WAL there from now on. It is not restarted.")
	}
	p.Steps = append(p.Steps, "A full backup is made if there is none, and others by themselves: "+o.next.Settings.words()+".")
	return p, nil
}

// lastingWords say what copies on the nodes' own disks are not for.
const lastingWords = "these copies end with the two hosts: a store elsewhere outlives them, pgha backup on STORE"

// place says where copies are.
func (v stored) place() string {
	if !v.onDisks() {
		return "in " + v.Settings.Store
	}
	return "on the disks of " + strings.Join(v.holders(), " and ")
}

// holders are the nodes whose disks hold copies; none where there is a store.
func (v stored) holders() []string {
	if !v.onDisks() {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(v.Disks[:]), func(name string) bool { return name == "" })
}

// on has the cluster keep its WAL in a store, and makes the first backup.
func (b *Backups) on(ctx context.Context, n *node.Node, r *ops.Run, req api.BackupOnRequest) (out api.BackupResult, err error) {
	o, err := b.beginProven(ctx, n, r, req)
	if err != nil {
		return out, err
	}
	if o.rekeyed {
		if err := b.put(ctx, o.next, o.rev); err != nil {
			return out, err
		}
		n.Event(api.EventSecrets, "", r.Actor(), "the backups' store is opened with another key")
		r.Say("the store is opened with the new key from now on. The recovery key is another one too: pgha backup key")
		out.Node = n.Config.Name
		if w := n.World().Backups; w != nil && w.Last != nil {
			out.Backup = *w.Last
		}
		return out, nil
	}
	if !o.same {
		before, _ := b.stored.get()
		if err := b.put(ctx, o.next, o.rev); err != nil {
			return out, err
		}
		n.Event(api.EventConfig, "", r.Actor(), "backups are on, %s", o.next.place())
		if before.onDisks() && !o.next.onDisks() {
			r.Say("the copies on the disks of %s stay: once the new ones go back far enough, remove %s there", strings.Join(before.holders(), " and "), ownDisk(n))
		}
	}
	r.Leaves("backups are on, and WAL that cannot be stored is kept on the disk: repeat the command, or take it back with pgha backup off")
	if err := awaitKnown(ctx, n, o); err != nil {
		return out, err
	}
	ours := func(command string) bool { return pgbackrest.IsPushCommand(command, n.Paths.BackupConf()) }
	if err := awaitArchiving(ctx, n, o.primary, ours); err != nil {
		return out, err
	}
	r.Say("%s: bringing a first WAL file there", o.primary.Name)
	if _, err := CheckTask.On(ctx, n, o.primary, node.None{}); err != nil {
		return out, err
	}
	if !o.next.onDisks() {
		return b.first(ctx, n, r, o.next, o.primary, func() (api.BackupResult, error) { return b.nowInStore(ctx, n, r, api.BackupRequest{Full: true}) })
	}
	for _, m := range append([]cluster.Member{o.primary}, o.others...) {
		if o.next.numberOf(m.Name) == 0 {
			continue
		}
		made, err := b.first(ctx, n, r, o.next, m, func() (api.BackupResult, error) { return makeOn(ctx, n, r, m, full) })
		if err != nil && m.Name != o.primary.Name {
			r.Say("%s has no copy yet, and makes one as soon as it can: %v", m.Name, err)
			continue
		}
		if err != nil {
			return out, err
		}
		out = made
	}
	return out, nil
}

// first makes the first full backup of a node, if it has none.
func (b *Backups) first(ctx context.Context, n *node.Node, r *ops.Run, v stored, m cluster.Member, do func() (api.BackupResult, error)) (api.BackupResult, error) {
	s, err := StateTask.On(ctx, n, m, node.None{})
	if err != nil {
		return api.BackupResult{}, err
	}
	for _, made := range slices.Backward(s.Backups) {
		if made.Full && !made.Started.Before(v.Since) {
			r.Say("there is a full backup of %s already", made.Ended.Local().Format(time.DateTime))
			return api.BackupResult{Node: m.Name, Backup: made}, nil
		}
	}
	return do()
}

// tryStore has all data nodes try the store, the primary first, which prepares it. They
// have to reach the same: a directory may not be mounted on one. It returns the other nodes that answered.
func tryStore(ctx context.Context, n *node.Node, r *ops.Run, o beginning) (answered []cluster.Member, err error) {
	try := TryRequest{Settings: o.next.Settings, Secrets: o.next.Secrets, Create: !o.rekeyed}
	if o.rekeyed {
		r.Say("%s: trying the key", o.primary.Name)
	} else {
		r.Say("%s: preparing to keep backups %s", o.primary.Name, o.next.place())
	}
	first, err := TryTask.On(ctx, n, o.primary, try)
	var refusal *cluster.Error
	if errors.As(err, &refusal) { // only the refusal's own message reaches the user
		return nil, cluster.Refusal(refusal.Code, "%s: %s", o.primary.Name, refusal.Message)
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", o.primary.Name, err)
	}
	try.Create = false
	for _, m := range o.others {
		r.Say("%s: trying the same", m.Name)
		got, err := TryTask.On(ctx, n, m, try)
		switch {
		case errors.As(err, &refusal):
			return nil, cluster.Refusal(refusal.Code, "%s: %s", m.Name, refusal.Message)
		case err != nil && m.Name == n.Config.Name:
			return nil, fmt.Errorf("%s: %w", m.Name, err)
		case err != nil:
			r.Say("%s does not answer, and follows when it is back", m.Name)
		case got.Mark != first.Mark:
			return nil, cluster.Refusal(cluster.CodeConflict, "%s and %s do not reach the same store at %s: mount the same directory on both, then repeat", o.primary.Name, m.Name, o.next.Settings.Store)
		default:
			answered = append(answered, m)
		}
	}
	return answered, nil
}

// awaitKnown waits until the data nodes go by what is wanted: one that does not yet would
// make the first backup where they were made before. The primary has to.
func awaitKnown(ctx context.Context, n *node.Node, o beginning) error {
	for _, m := range append([]cluster.Member{o.primary}, o.others...) {
		for began := time.Now(); ; {
			p, err := ProgressTask.On(ctx, n, m, node.None{})
			if err == nil && p.Since.Equal(o.next.Since) {
				break
			}
			primary := m.Name == o.primary.Name
			if !primary && (err != nil || time.Since(began) > knownWithin) {
				break // it follows when it can
			}
			if time.Since(began) > takenWithin {
				return cluster.Refusal(cluster.CodeUnavailable, "%s has not heard within %s that backups are on: see pgha status there", m.Name, takenWithin)
			}
			if !node.Sleep(ctx, takenPoll) {
				return context.Cause(ctx)
			}
		}
	}
	return nil
}

// awaitArchiving waits until the primary has taken the archive_command that is wanted.
func awaitArchiving(ctx context.Context, n *node.Node, m cluster.Member, wanted func(command string) bool) error {
	ctx, cancel := context.WithTimeoutCause(ctx, takenWithin, fmt.Errorf("PostgreSQL on %s has not taken its archive_command within %s: see pgha status", m.Name, takenWithin))
	defer cancel()
	for {
		a, err := archivingOf(ctx, n, m)
		if err == nil && wanted(a.Command) {
			return nil
		}
		if !node.Sleep(ctx, takenPoll) {
			return context.Cause(ctx)
		}
	}
}

// try tries a store from this node.
func (b *Backups) try(ctx context.Context, req TryRequest) (out TryAnswer, err error) {
	if _, err := os.Stat(pgbackrest.Program); errors.Is(err, fs.ErrNotExist) {
		if err := b.host.Install(ctx); err != nil {
			b.n.Log.Warn("pgBackRest cannot be installed", "err", err)
			return out, cluster.Refusal(cluster.CodeConflict, "pgBackRest cannot be installed (%s): install the package pgbackrest there", aptSays(err.Error()))
		}
	}
	if req.Settings.Store == "" {
		return out, b.tryDisk(ctx)
	}
	store, err := pgbackrest.ParseStore(req.Settings.Store)
	if err != nil {
		return out, cluster.Refusal(cluster.CodeBadRequest, "%s", err)
	}
	if store.Kind == pgbackrest.Directory {
		if err := isThere(store.Path); err != nil {
			return out, err
		}
	}
	path := b.n.Paths.BackupConf() + ".try"
	repo, err := b.configure(path, stored{Settings: req.Settings, Secrets: req.Secrets}, nil)
	if err != nil {
		return out, err
	}
	defer func() { err = errors.Join(err, os.Remove(path)) }()
	r := b.runner(path)
	if err := r.Reach(ctx, repo); err != nil {
		return out, refused(err) // what follows would take minutes to say the same
	}
	if req.Create {
		if err := b.create(ctx, r); err != nil {
			return out, refused(err)
		}
	}
	out.Mark, err = r.Mark(ctx, repo)
	return out, refused(err)
}

// aptSays is the line of all that apt has written that says why it has failed.
func aptSays(text string) string {
	lines := strings.Split(strings.TrimSpace(text), "\n")
	i := max(0, slices.IndexFunc(lines, func(line string) bool { return strings.HasPrefix(line, "E: ") }))
	return strings.TrimSpace(strings.TrimPrefix(lines[i], "E: "))
}

// tryDisk refuses backups on this node's disk where it has no room for one.
func (b *Backups) tryDisk(ctx context.Context) error {
	size, err := b.host.Size(ctx)
	if err != nil {
		return err
	}
	free, total, err := host.DiskFree(ownDisk(b.n))
	if err != nil {
		return err
	}
	if _, err = decideRoom(int64(free), size, nil, true); err == nil && crowded(free-uint64(size), total) {
		err = cluster.Refusal(cluster.CodeConflict, "the disk would be nearly full with a copy of the database (%s are free): make it larger, or keep backups elsewhere, with pgha backup on STORE", config.FormatBytes(free))
	}
	return err
}

// statWithin is how long a directory may take to say that it is there.
const statWithin = 10 * time.Second

// isThere refuses a directory that is missing, or whose server does not answer: whoever
// looks at one that is mounted waits for it as long as it takes.
func isThere(dir string) error {
	found := make(chan bool, 1)
	go func() {
		st, err := os.Stat(dir)
		found <- err == nil && st.IsDir()
	}()
	select {
	case there := <-found:
		if there {
			return nil
		}
		return cluster.Refusal(cluster.CodeConflict, "there is no directory %s: make it, or mount what holds it, and give it to the user postgres", dir)
	case <-time.After(statWithin):
		return cluster.Refusal(cluster.CodeConflict, "the directory %s does not answer: look at the server that it is mounted from", dir)
	}
}

// refused makes what pgBackRest says a refusal, which other nodes pass on as it is.
func refused(err error) error {
	var e *pgbackrest.Error
	if errors.As(err, &e) {
		return cluster.Refusal(cluster.CodeConflict, "%s", e.Message)
	}
	return err
}

func (b *Backups) check(ctx context.Context, _ node.None) (none node.None, err error) {
	if v, _ := b.stored.get(); v.On && v.onDisks() {
		if err := b.prepareAll(ctx, v); err != nil {
			return none, refused(err)
		}
	}
	return none, refused(b.runner(b.n.Paths.BackupConf()).Check(ctx))
}

// words say when backups are made, and for how long they are kept.
func (s Settings) words() string {
	return fmt.Sprintf("each day after %s, a full one on %s; one can go back for %d days", cmp.Or(s.At, defaultAt), s.full(), s.Keep())
}

func (b *Backups) planOff(_ context.Context, n *node.Node, _ node.None) (api.Plan, error) {
	v, _ := b.stored.get()
	if !v.On {
		return api.Plan{Title: "Make no more backups"}, nil
	}
	if err := decideChange(n.World().Restoring); err != nil {
		return api.Plan{}, err
	}
	return api.Plan{
		Title:   "Make no more backups",
		Steps:   []string{"PostgreSQL keeps no more WAL " + v.place() + ".", "What is there stays, and can be restored."},
		Warning: "nothing that is written from now on can be had back after an accident.",
	}, nil
}

// off ends backups, and deletes none.
func (b *Backups) off(ctx context.Context, n *node.Node, r *ops.Run, _ node.None) (none node.None, err error) {
	v, rev, err := b.current(ctx)
	if err != nil {
		return none, err
	}
	if !v.On && !b.awaited() {
		r.Say("backups are off already")
		return none, nil
	}
	if !v.On {
		if err := b.put(ctx, v, rev); err != nil {
			return none, err
		}
		n.Event(api.EventConfig, "", r.Actor(), "no backups begin by themselves")
		r.Say("no backups begin by themselves any more: pgha backup on begins them")
		return none, b.tell(ctx, api.Backups{})
	}
	if err := decideChange(n.World().Restoring); err != nil {
		return none, err
	}
	v.On = false
	if err := b.put(ctx, v, rev); err != nil {
		return none, err
	}
	n.Event(api.EventConfig, "", r.Actor(), "backups are off; those %s stay", v.place())
	r.Say("no more backups are made; those %s stay", v.place())
	return none, b.tell(ctx, api.Backups{Store: v.Settings.Store, Disks: v.holders()})
}
