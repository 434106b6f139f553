package enable

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"
	"time"

	"pgha/internal/base/diskuse"
	"pgha/internal/base/host"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/node"
	"pgha/internal/ops"
	"pgha/internal/ops/backup/deletion"
	"pgha/internal/ops/backup/repository"
	"pgha/internal/ops/backup/settings"
	"pgha/internal/pg/pgbackrest"
)

// ConnectRequest holds a repository and its credentials.
type ConnectRequest struct {
	Settings settings.Settings `json:"settings"`
	Secrets  settings.Secrets  `json:"secrets"`
	// Create initializes the repository for the node's database.
	Create bool `json:"create,omitempty"`
}

// ConnectResponse is the result of [ConnectTask].
type ConnectResponse struct {
	// Mark is the repository's fingerprint. It is equal on all nodes that reach the same repository.
	Mark string `json:"mark"`
}

// connectFromAllNodes runs [ConnectTask] on all data nodes, first on the primary, which initializes the repository. All must
// reach the same repository: a mount may be missing on a node. It returns the other reachable nodes.
func connectFromAllNodes(ctx context.Context, n *node.Node, r *ops.Run, c change) (reachable []cluster.Member, err error) {
	req := ConnectRequest{Settings: c.next.Settings, Secrets: secretsForPeers(n, c.next), Create: !c.keyOnly}
	if c.keyOnly {
		r.Report("%s: testing the key", c.primary.Name)
	} else {
		r.Report("%s: preparing to keep backups %s", c.primary.Name, c.next.DescribeLocation())
	}
	first, err := ConnectTask.RunOn(ctx, n, c.primary, req)
	var refusal *cluster.Error
	if errors.As(err, &refusal) { // only the refusal's own message reaches the user
		return nil, cluster.Errorf(refusal.Code, "%s: %s", c.primary.Name, refusal.Message)
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", c.primary.Name, err)
	}
	req.Create = false
	for _, m := range c.others {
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
				c.primary.Name, m.Name, c.next.Settings.Store)
		default:
			reachable = append(reachable, m)
		}
	}
	return reachable, nil
}

// ConnectRepo runs [ConnectTask] on this node.
func (e *Enabler) ConnectRepo(ctx context.Context, req ConnectRequest) (out ConnectResponse, err error) {
	if _, err := os.Stat(pgbackrest.Program); errors.Is(err, fs.ErrNotExist) {
		if err := e.programs.InstallPgBackRest(ctx); err != nil {
			e.n.Log.Warn("pgBackRest cannot be installed", "err", err)
			return out, cluster.Errorf(cluster.CodeConflict, "pgBackRest cannot be installed (%s): install the package pgbackrest there",
				aptErrorLine(err.Error()))
		}
	}
	if req.Settings.Store == "" {
		return out, cmp.Or(checkNotTemporary(repository.LocalDir(e.n)), e.checkLocalSpace(ctx))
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
	if err := store.CheckRelease(pgbackrest.InstalledRelease(ctx)); err != nil {
		return out, cluster.Errorf(cluster.CodeConflict, "%s", err)
	}
	key := req.Secrets.Key
	if key.IsIdentity() {
		if err := e.repos.RenewSAS(ctx, repository.NewSASScope(req.Settings.Store, req.Secrets)); err != nil {
			return out, cluster.Errorf(cluster.CodeConflict, "%s", err)
		}
		e.n.Wake() // the SAS in use may have been revoked
	}
	path := e.n.Paths.BackupConf() + ".try"
	repo, err := e.repos.WriteConfig(path, settings.Stored{Settings: req.Settings, Secrets: req.Secrets}, nil)
	if err != nil {
		return out, err
	}
	defer func() { err = errors.Join(err, os.Remove(path)) }()
	r := e.repos.Runner(path)
	if err := r.Ping(ctx, repo); err != nil {
		return out, repository.ToRefusal(key.ExplainRejection(err)) // without this quick test, the next steps would take minutes to fail
	}
	if req.Create {
		if err := e.repos.CreateStanza(ctx, r); err != nil {
			return out, repository.ToRefusal(key.ExplainRejection(err))
		}
	}
	out.Mark, err = r.Fingerprint(ctx, repo)
	return out, repository.ToRefusal(err)
}

// aptErrorLine extracts the cause of a failure from apt's output.
func aptErrorLine(text string) string {
	lines := strings.Split(strings.TrimSpace(text), "\n")
	i := max(0, slices.IndexFunc(lines, func(line string) bool { return strings.HasPrefix(line, "E: ") }))
	return strings.TrimSpace(strings.TrimPrefix(lines[i], "E: "))
}

// checkLocalSpace returns an error if a backup does not fit on this node's disk.
func (e *Enabler) checkLocalSpace(ctx context.Context) error {
	size, err := e.repos.DatabaseSize(ctx)
	if err != nil {
		return err
	}
	free, total, err := host.DiskFree(repository.LocalDir(e.n))
	if err != nil {
		return err
	}
	if need := deletion.SpaceForBackup(size, nil, true); need > int64(free) {
		return deletion.NoSpaceError(need, int64(free))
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

// checkNotTemporary refuses a repository directory on Azure's temporary disk.
func checkNotTemporary(dir string) error {
	if host.OnTemporaryDisk(dir) {
		return cluster.Errorf(cluster.CodeBadRequest, "%s", host.TemporaryDiskError(dir))
	}
	return nil
}
