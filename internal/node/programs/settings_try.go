package programs

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"

	"golang.org/x/sync/errgroup"

	"pgha/internal/base/fsx"
	"pgha/internal/base/host"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/pg/patroni"
	"pgha/internal/pg/postgres"
)

// SettingsTrial asks a data node whether its PostgreSQL would start with settings.
type SettingsTrial struct {
	Settings cluster.Settings `json:"settings"`
	Names    []string         `json:"names"` // of the parameters that change
}

// SettingsVerdict is a data node's answer.
type SettingsVerdict struct {
	Refusal string `json:"refusal,omitempty"` // why PostgreSQL would not start, or pgha not render
	Untried string `json:"untried,omitempty"` // why the node cannot try them yet
	// Values are what the named parameters would be, as pg_settings shows them.
	Values map[string]string `json:"values,omitempty"`
}

// trySettings has the installed PostgreSQL read the whole configuration that this
// node would have, with its libraries, in a directory of its own and up to where
// it would begin to use memory and to listen.
func (ps *Programs) trySettings(ctx context.Context, t SettingsTrial) SettingsVerdict {
	ctx, cancel := context.WithTimeout(ctx, t.limit())
	defer cancel()
	v := SettingsVerdict{Values: map[string]string{}}
	err := ps.tryPostgres(ctx, t, v.Values)
	var not untried
	if errors.As(err, &not) {
		v.Untried = string(not)
	} else if err != nil {
		v.Refusal = err.Error()
	}
	return v
}

// untried is what a node still lacks for a trial. It says nothing against the settings.
type untried string

func (u untried) Error() string { return string(u) }

func (ps *Programs) tryPostgres(ctx context.Context, t SettingsTrial, values map[string]string) (err error) {
	w := ps.n.World()
	w.Settings = t.Settings
	cfg := ps.PatroniConfig(w)
	if w.Secrets == nil {
		return untried("cannot read the cluster's secrets yet")
	}
	if _, err := patroni.Render(cfg); err != nil {
		return err
	}
	dir, err := ps.trialDir()
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	params := trialParameters(cfg, w.View.Config)
	var conf strings.Builder
	base := filepath.Join(cfg.DataDir, "postgresql.base.conf")
	fmt.Fprintf(&conf, "include_if_exists = %s\n", patroni.ConfQuote(base))
	for _, p := range params {
		conf.WriteString(patroni.ConfLine(p))
	}
	if err := ps.trialFile(trialConf(dir), []byte(conf.String())); err != nil {
		return err
	}
	if _, err := ps.trial(ctx, dir, "config_file"); err != nil {
		return ps.tryAlone(ctx, dir, t.Names, params, err)
	}
	if err := ps.tryValues(ctx, dir, t.Names, values); err != nil {
		return err
	}
	if slices.ContainsFunc(t.Names, func(name string) bool { return strings.Contains(strings.ToLower(name), "_librar") }) {
		if err := ps.tryLibraries(ctx, dir, cfg.PGMajor); err != nil {
			return err
		}
	}
	return ps.tryStart(ctx, dir, cfg.PGMajor)
}

// tryAlone has each of the named parameters that a complaint about all of them quotes tried
// alone: what PostgreSQL says about a single value is easier to read.
func (ps *Programs) tryAlone(ctx context.Context, dir string, names []string, params []patroni.Parameter, complaint error) error {
	for _, p := range params {
		same := func(name string) bool { return strings.EqualFold(name, p.Name) }
		if !slices.ContainsFunc(names, same) || !strings.Contains(strings.ToLower(complaint.Error()), strconv.Quote(strings.ToLower(p.Name))) {
			continue
		}
		if err := ps.trialFile(trialConf(dir), []byte(patroni.ConfLine(p))); err != nil {
			return err
		}
		if _, err := ps.trial(ctx, dir, p.Name); err != nil {
			return err
		}
	}
	return complaint
}

// tryValues notes what the named parameters would be. PostgreSQL tells one at a time.
func (ps *Programs) tryValues(ctx context.Context, dir string, names []string, values map[string]string) error {
	var mu sync.Mutex
	all, ctx := errgroup.WithContext(ctx)
	all.SetLimit(trialsAtOnce)
	for _, name := range names {
		all.Go(func() error {
			value, err := ps.trial(ctx, dir, name)
			if err != nil && strings.Contains(err.Error(), "unrecognized configuration parameter") {
				return nil // one of an extension that is taken away again
			}
			if err != nil {
				return err
			}
			mu.Lock()
			defer mu.Unlock()
			values[name] = value
			return nil
		})
	}
	return all.Wait()
}

// tryLibraries looks for the libraries that a trial does not load, and without which no
// session begins.
func (ps *Programs) tryLibraries(ctx context.Context, dir string, major int) error {
	path, err := ps.trial(ctx, dir, "dynamic_library_path")
	if err != nil {
		return err
	}
	names := []string{"session_preload_libraries", "local_preload_libraries"}
	if major < 15 {
		names = append(names, "shared_preload_libraries")
	}
	for _, name := range names {
		value, err := ps.trial(ctx, dir, name)
		if err == nil {
			err = postgres.CheckPreload(name, value, filepath.Join(ps.n.Config.Postgres.BinDir, "../lib"), path, major)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// tryStart goes as far into PostgreSQL's start as its need of memory is known:
// libraries are loaded by then.
func (ps *Programs) tryStart(ctx context.Context, dir string, major int) error {
	if major < 15 { // it cannot tell
		_, err := ps.trial(ctx, dir, "shared_buffers")
		return err
	}
	text, err := ps.trial(ctx, dir, "shared_memory_size")
	if err != nil {
		return err
	}
	mb, err := strconv.ParseUint(text, 10, 64)
	if err != nil {
		return fmt.Errorf("read PostgreSQL's need of memory: %w", err)
	}
	if have := host.Memory(); have > 0 && mb<<20 > have/10*8 {
		return fmt.Errorf("PostgreSQL would need %s of shared memory, and this host has %s: leave a fifth of it at least (shared_buffers takes the most)", config.FormatBytes(mb<<20), config.FormatBytes(have))
	}
	huge, err := ps.trial(ctx, dir, "huge_pages")
	if err != nil || huge != "on" {
		return err
	}
	pages, err := ps.trial(ctx, dir, "shared_memory_size_in_huge_pages")
	if err != nil {
		return err
	}
	need, err := strconv.Atoi(pages)
	if err != nil {
		return fmt.Errorf("read PostgreSQL's need of huge pages: %w", err)
	}
	size, err := ps.trial(ctx, dir, "huge_page_size")
	if err != nil {
		return err
	}
	kb, err := strconv.Atoi(size)
	if err != nil {
		return fmt.Errorf("read the size of PostgreSQL's huge pages: %w", err)
	}
	if have := hugePages("/", kb); have < need {
		return fmt.Errorf("huge_pages=on needs %d huge pages%s, and this host has %d: use try, or give it more", need, hugePageHint(kb), have)
	}
	return nil
}

// trialParameters are all parameters that this node's PostgreSQL would get.
func trialParameters(cfg patroni.Config, config map[string]any) []patroni.Parameter {
	params := cfg.Parameters()
	have := map[string]bool{} // of two that differ in case PostgreSQL would look at the last alone
	for _, p := range params {
		have[strings.ToLower(p.Name)] = true
	}
	shared, _ := patroni.SharedParameters(patroni.Patched(config, cfg), cfg)
	for name, value := range shared {
		if !have[strings.ToLower(name)] {
			params = append(params, patroni.Parameter{Name: name, Value: value})
		}
	}
	return params
}

// trialDir makes a directory for a trial: the configuration, and what PostgreSQL
// takes for its data as far as a trial goes, for it looks for its version and the
// control file. It stays root's: PostgreSQL's user gets the data when it is
// complete, and so cannot lead root astray with a link.
func (ps *Programs) trialDir() (string, error) {
	dir, err := os.MkdirTemp(ps.n.Paths.PatroniDir(), "trial-")
	if err != nil {
		return "", fmt.Errorf("make directory for the trial: %w", err)
	}
	err = func() error {
		if err := os.Chmod(dir, 0o711); err != nil {
			return fmt.Errorf("prepare the trial: %w", err)
		}
		data := trialData(dir)
		if err := os.MkdirAll(filepath.Join(data, "global"), 0o700); err != nil {
			return fmt.Errorf("prepare the trial: %w", err)
		}
		for _, name := range []string{"PG_VERSION", "global/pg_control"} {
			content, err := postgres.ReadDataFile(ps.n.Config.Postgres.DataDir, name)
			if errors.Is(err, fs.ErrNotExist) {
				return untried("has no database yet")
			}
			if err != nil {
				return fmt.Errorf("prepare the trial: %w", err)
			}
			if err := ps.trialFile(filepath.Join(data, name), content); err != nil {
				return err
			}
		}
		u := ps.host.Owners.Postgres
		for _, d := range []string{filepath.Join(data, "global"), data} {
			if err := os.Lchown(d, int(u.UID), int(u.GID)); err != nil {
				return fmt.Errorf("prepare the trial: %w", err)
			}
		}
		return nil
	}()
	if err != nil {
		return "", errors.Join(err, os.RemoveAll(dir))
	}
	return dir, nil
}

func trialConf(dir string) string { return filepath.Join(dir, "postgresql.conf") }

func trialData(dir string) string { return filepath.Join(dir, "data") }

func (ps *Programs) trialFile(path string, data []byte) error {
	u := ps.host.Owners.Postgres
	return fsx.WriteFile(path, data, 0o600, int(u.UID), int(u.GID))
}

// trial has PostgreSQL print one parameter and returns it, or its complaint.
func (ps *Programs) trial(ctx context.Context, dir, name string) (string, error) {
	args := []string{"-D", trialData(dir), "-c", "config_file=" + trialConf(dir), "-C", name}
	if !strings.EqualFold(name, "lc_messages") {
		args = append(args, "-c", "lc_messages=C") // the complaint is read here
	}
	cmd := ps.DatabaseCommand(ctx, filepath.Join(ps.n.Config.Postgres.BinDir, "postgres"), args...)
	var out, complaint bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &complaint
	if err := cmd.Run(); err != nil {
		if ctx.Err() != nil {
			return "", errors.New("PostgreSQL has not read its configuration in time: this host is overloaded, try again later")
		}
		if text := postgres.Complaint(complaint.String()); text != "" {
			return "", errors.New(text)
		}
		return "", fmt.Errorf("try PostgreSQL's configuration: %w", err)
	}
	return strings.TrimSuffix(out.String(), "\n"), nil
}

// hugePages is how many huge pages of a size the host has; 0 kB is the usual size, and
// the only one that /proc/meminfo counts.
func hugePages(root string, kb int) int {
	if kb > 0 {
		data, err := os.ReadFile(filepath.Join(root, fmt.Sprintf("sys/kernel/mm/hugepages/hugepages-%dkB/nr_hugepages", kb)))
		if err != nil {
			return 0
		}
		n, _ := strconv.Atoi(strings.TrimSpace(string(data))) // 0 is none
		return n
	}
	data, err := os.ReadFile(filepath.Join(root, "proc/meminfo"))
	if err != nil {
		return 0
	}
	for line := range strings.Lines(string(data)) {
		if rest, ok := strings.CutPrefix(line, "HugePages_Total:"); ok {
			n, _ := strconv.Atoi(strings.TrimSpace(rest)) // 0 is none
			return n
		}
	}
	return 0
}

// hugePageHint says where huge pages of a size are reserved.
func hugePageHint(kb int) string {
	if kb == 0 {
		return " (vm.nr_hugepages)"
	}
	return fmt.Sprintf(" of %d kB (/sys/kernel/mm/hugepages/hugepages-%dkB/nr_hugepages)", kb, kb)
}
