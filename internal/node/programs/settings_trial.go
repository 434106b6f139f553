package programs

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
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
	Names    []string         `json:"names"` // the parameters that change
}

// SettingsTrialResult is a data node's response to a [SettingsTrial].
type SettingsTrialResult struct {
	Refusal string `json:"refusal,omitempty"` // why startup or rendering would fail
	Untried string `json:"untried,omitempty"` // why the node cannot run the trial yet
	// Values holds the resulting values of the named parameters, in pg_settings format.
	Values map[string]string `json:"values,omitempty"`
}

// trySettings dry-runs the proposed configuration, including libraries, with the installed PostgreSQL in a temporary directory.
// The server stops before it allocates memory or listens.
func (m *Manager) trySettings(ctx context.Context, t SettingsTrial) SettingsTrialResult {
	ctx, cancel := context.WithTimeout(ctx, t.timeout())
	defer cancel()
	v := SettingsTrialResult{Values: map[string]string{}}
	err := m.runTrial(ctx, t, v.Values)
	var notReady notReadyError
	if errors.As(err, &notReady) {
		v.Untried = string(notReady)
	} else if err != nil {
		v.Refusal = err.Error()
	}
	return v
}

// notReadyError means that the node cannot run a trial yet. The settings may still be valid.
type notReadyError string

func (e notReadyError) Error() string { return string(e) }

// rejectedError means that the configuration is at fault, and not the trial.
type rejectedError string

func (e rejectedError) Error() string { return string(e) }

// trialFaultPattern matches PostgreSQL's errors about the stub data directory and about a host without resources.
var trialFaultPattern = regexp.MustCompile(`lock file|control file|data directory|out of memory|Too many open files`)

func (m *Manager) runTrial(ctx context.Context, t SettingsTrial, values map[string]string) (err error) {
	w := m.n.World()
	w.Settings = t.Settings
	cfg := m.PatroniConfig(w)
	if w.Secrets == nil {
		return notReadyError("cannot read the cluster's secrets yet")
	}
	if _, err := patroni.Render(cfg); err != nil {
		return err
	}
	dir, err := m.createTrialDir()
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	params := trialParameters(cfg, w.View.Config)
	if err := m.writeTrialFile(trialConfPath(dir), []byte(trialConf(cfg.DataDir, params))); err != nil {
		return err
	}
	if _, err := m.showTrialParameter(ctx, dir, "config_file"); err != nil {
		return m.isolateInvalidParameter(ctx, dir, t.Names, params, err)
	}
	if err := m.readTrialValues(ctx, dir, t.Names, values); err != nil {
		return err
	}
	if slices.ContainsFunc(t.Names, func(name string) bool { return strings.Contains(strings.ToLower(name), "_librar") }) {
		if err := m.checkPreloadLibraries(ctx, dir, cfg.PGMajor); err != nil {
			return err
		}
	}
	return m.checkStartup(ctx, dir, cfg.PGMajor)
}

// trialConf returns the postgresql.conf that Patroni would write.
func trialConf(dataDir string, params []patroni.Parameter) string {
	var conf strings.Builder
	conf.WriteString(includeLine(baseConfPath(dataDir)))
	for _, p := range params {
		conf.WriteString(patroni.ConfLine(p))
	}
	return conf.String()
}

func baseConfPath(dataDir string) string { return filepath.Join(dataDir, "postgresql.base.conf") }

func includeLine(path string) string { return "include_if_exists = " + patroni.ConfQuote(path) + "\n" }

// isolateInvalidParameter retries separately each named parameter that combinedErr quotes, because the error for a single value
// is easier to read.
func (m *Manager) isolateInvalidParameter(
	ctx context.Context, dir string, names []string, params []patroni.Parameter, combinedErr error,
) error {
	for _, p := range params {
		same := func(name string) bool { return strings.EqualFold(name, p.Name) }
		if !slices.ContainsFunc(names, same) ||
			!strings.Contains(strings.ToLower(combinedErr.Error()), strconv.Quote(strings.ToLower(p.Name))) {
			continue
		}
		if err := m.writeTrialFile(trialConfPath(dir), []byte(patroni.ConfLine(p))); err != nil {
			return err
		}
		if _, err := m.showTrialParameter(ctx, dir, p.Name); err != nil {
			return err
		}
	}
	return combinedErr
}

// readTrialValues stores the resulting value of each named parameter in values. PostgreSQL prints only one per run.
func (m *Manager) readTrialValues(ctx context.Context, dir string, names []string, values map[string]string) error {
	var mu sync.Mutex
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(maxConcurrentTrials)
	for _, name := range names {
		group.Go(func() error {
			value, err := m.showTrialParameter(ctx, dir, name)
			if err != nil && strings.Contains(err.Error(), "unrecognized configuration parameter") {
				return nil // a removed extension parameter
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
	return group.Wait()
}

// checkPreloadLibraries checks for the libraries that every session needs but a trial does not load.
func (m *Manager) checkPreloadLibraries(ctx context.Context, dir string, major int) error {
	path, err := m.showTrialParameter(ctx, dir, "dynamic_library_path")
	if err != nil {
		return err
	}
	names := []string{"session_preload_libraries", "local_preload_libraries"}
	if major < 15 {
		names = append(names, "shared_preload_libraries")
	}
	for _, name := range names {
		value, err := m.showTrialParameter(ctx, dir, name)
		if err == nil {
			err = postgres.CheckPreload(name, value, filepath.Join(m.n.Config.Postgres.BinDir, "../lib"), path, major)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// checkStartup runs PostgreSQL's startup until the memory requirement is known. Libraries are loaded by then.
func (m *Manager) checkStartup(ctx context.Context, dir string, major int) error {
	if major < 15 { // no shared_memory_size
		_, err := m.showTrialParameter(ctx, dir, "shared_buffers")
		return err
	}
	text, err := m.showTrialParameter(ctx, dir, "shared_memory_size")
	if err != nil {
		return err
	}
	mb, err := strconv.ParseUint(text, 10, 64)
	if err != nil {
		return fmt.Errorf("read PostgreSQL's need of memory: %w", err)
	}
	if have := host.Memory(); have > 0 && mb<<20 > have/10*8 {
		return fmt.Errorf("PostgreSQL would need %s of shared memory, and this host has %s: leave a fifth of it at least (shared_buffers takes the most)",
			config.FormatBytes(mb<<20), config.FormatBytes(have))
	}
	return m.checkHugePages(ctx, dir)
}

func (m *Manager) checkHugePages(ctx context.Context, dir string) error {
	huge, err := m.showTrialParameter(ctx, dir, "huge_pages")
	if err != nil || huge != "on" {
		return err
	}
	pages, err := m.showTrialParameter(ctx, dir, "shared_memory_size_in_huge_pages")
	if err != nil {
		return err
	}
	need, err := strconv.Atoi(pages)
	if err != nil {
		return fmt.Errorf("read PostgreSQL's need of huge pages: %w", err)
	}
	size, err := m.showTrialParameter(ctx, dir, "huge_page_size")
	if err != nil {
		return err
	}
	kb, err := strconv.Atoi(size)
	if err != nil {
		return fmt.Errorf("read the size of PostgreSQL's huge pages: %w", err)
	}
	if have := hugePages("/", kb); have < need {
		return rejectedError(fmt.Sprintf("huge_pages=on needs %d huge pages%s, and this host has %d: use try, or give it more",
			need, hugePageHint(kb), have))
	}
	return nil
}

// trialParameters returns all parameters that this node's PostgreSQL would get.
func trialParameters(cfg patroni.Config, config map[string]any) []patroni.Parameter {
	params := cfg.Parameters()
	have := map[string]bool{} // of names that differ only in case, PostgreSQL uses the last
	for _, p := range params {
		have[strings.ToLower(p.Name)] = true
	}
	shared, _ := patroni.SharedParameters(patroni.PatchedDynamic(config, cfg), cfg)
	for name, value := range shared {
		if !have[strings.ToLower(name)] {
			params = append(params, patroni.Parameter{Name: name, Value: value})
		}
	}
	return params
}

// createTrialDir creates a directory for the trial's configuration and a stub data directory with the version and control files.
// It stays owned by root. The PostgreSQL user gets the stub only once it is complete, which prevents symlink attacks on root.
func (m *Manager) createTrialDir() (string, error) {
	dir, err := os.MkdirTemp(m.n.Paths.PatroniDir(), "trial-")
	if err != nil {
		return "", fmt.Errorf("make directory for the trial: %w", err)
	}
	err = func() error {
		if err := os.Chmod(dir, 0o711); err != nil {
			return fmt.Errorf("prepare the trial: %w", err)
		}
		data := trialDataDir(dir)
		if err := os.MkdirAll(filepath.Join(data, "global"), 0o700); err != nil {
			return fmt.Errorf("prepare the trial: %w", err)
		}
		for _, name := range []string{"PG_VERSION", "global/pg_control"} {
			content, err := postgres.ReadDataFile(m.n.Config.Postgres.DataDir, name)
			if errors.Is(err, fs.ErrNotExist) {
				return notReadyError("has no database yet")
			}
			if err != nil {
				return fmt.Errorf("prepare the trial: %w", err)
			}
			if err := m.writeTrialFile(filepath.Join(data, name), content); err != nil {
				return err
			}
		}
		u := m.deps.Owners.Postgres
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

func trialConfPath(dir string) string { return filepath.Join(dir, "postgresql.conf") }

func trialDataDir(dir string) string { return filepath.Join(dir, "data") }

func (m *Manager) writeTrialFile(path string, data []byte) error {
	u := m.deps.Owners.Postgres
	return fsx.WriteFile(path, data, 0o600, int(u.UID), int(u.GID))
}

// showTrialParameter runs postgres -C and returns the value or PostgreSQL's error.
func (m *Manager) showTrialParameter(ctx context.Context, dir, name string) (string, error) {
	args := []string{"-D", trialDataDir(dir), "-c", "config_file=" + trialConfPath(dir), "-C", name}
	if !strings.EqualFold(name, "lc_messages") {
		args = append(args, "-c", "lc_messages=C") // error messages are parsed
	}
	cmd := m.DatabaseCommand(ctx, filepath.Join(m.n.Config.Postgres.BinDir, "postgres"), args...)
	var out, stderr bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &stderr
	if err := cmd.Run(); err != nil {
		if ctx.Err() != nil {
			return "", errors.New("PostgreSQL has not read its configuration in time: this host is overloaded, try again later")
		}
		text := postgres.ParseStartupError(stderr.String())
		if strings.Contains(stderr.String(), "FATAL:") && !trialFaultPattern.MatchString(text) {
			return "", rejectedError(text)
		}
		if text != "" {
			return "", errors.New(text)
		}
		return "", fmt.Errorf("try PostgreSQL's configuration: %w", err)
	}
	return strings.TrimSuffix(out.String(), "\n"), nil
}

// hugePages returns the host's number of huge pages of size kb. 0 means the default size, the only size that /proc/meminfo counts.
func hugePages(root string, kb int) int {
	if kb > 0 {
		data, err := os.ReadFile(filepath.Join(root, fmt.Sprintf("sys/kernel/mm/hugepages/hugepages-%dkB/nr_hugepages", kb)))
		if err != nil {
			return 0
		}
		n, _ := strconv.Atoi(strings.TrimSpace(string(data))) // 0 on error
		return n
	}
	data, err := os.ReadFile(filepath.Join(root, "proc/meminfo"))
	if err != nil {
		return 0
	}
	for line := range strings.Lines(string(data)) {
		if rest, ok := strings.CutPrefix(line, "HugePages_Total:"); ok {
			n, _ := strconv.Atoi(strings.TrimSpace(rest)) // 0 on error
			return n
		}
	}
	return 0
}

// hugePageHint names the kernel setting that reserves huge pages of size kb.
func hugePageHint(kb int) string {
	if kb == 0 {
		return " (vm.nr_hugepages)"
	}
	return fmt.Sprintf(" of %d kB (/sys/kernel/mm/hugepages/hugepages-%dkB/nr_hugepages)", kb, kb)
}
