package programs

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"pgha/internal/base/fsx"
	"pgha/internal/base/remedy"
	"pgha/internal/model/config"
	"pgha/internal/pg/patroni"
)

// acceptedTTL bounds the delay for causes outside the configuration files, such as a deleted locale.
const acceptedTTL = 15 * time.Minute

// acceptedConfig identifies the last configuration that has passed a trial.
type acceptedConfig struct {
	stamp string
	at    time.Time
}

// CheckConfiguration returns an error if PostgreSQL rejects the configuration of its next start. A trial that cannot run finds nothing.
// postgresql.conf, pg_hba.conf and pg_ident.conf do not count, because Patroni writes them before each start. Calls must not overlap.
func (m *Manager) CheckConfiguration(ctx context.Context) error {
	w := m.n.World()
	if w.Secrets == nil {
		return nil
	}
	dataDir := m.n.Config.Postgres.DataDir
	base, auto := baseConfPath(dataDir), filepath.Join(dataDir, patroni.AutoConf)
	if lacksBaseConf(dataDir) {
		const restore = "runuser -u " + patroni.OSUser + " -- cp -p %[1]s.backup %[1]s" // root must not follow that user's links
		return remedy.With(fmt.Errorf("%s is missing", base), fmt.Sprintf(restore, remedy.Quote(base)))
	}
	stamps := fileStamps{}
	stamps.add(filepath.Join(m.n.Config.Postgres.BinDir, "../lib"))
	stamps.addWithIncludes(base)
	stamps.addWithIncludes(auto)
	stamp := fmt.Sprint(stamps)
	if stamp == m.accepted.stamp && time.Since(m.accepted.at) < acceptedTTL {
		return nil
	}
	err := m.tryStart(ctx, trialConf(dataDir, trialParameters(m.PatroniConfig(w), w.View.Config))+includeLine(auto))
	m.accepted = acceptedConfig{}
	if err == nil {
		m.accepted = acceptedConfig{stamp, time.Now()}
	}
	if errors.As(err, new(rejectedError)) {
		return fmt.Errorf("%w; the setting is in %s, in %s, in a file that they include, or in pgha config", err, auto, filepath.Base(base))
	}
	return nil
}

// lacksBaseConf reports whether Patroni would rename postgresql.conf to the file that it includes.
func lacksBaseConf(dataDir string) bool {
	if _, err := os.Lstat(baseConfPath(dataDir)); !errors.Is(err, fs.ErrNotExist) {
		return false
	}
	text, _ := fsx.ReadFile(filepath.Join(dataDir, "postgresql.conf")) // missing without data
	return strings.Contains(string(text), "\ninclude 'postgresql.base.conf'")
}

// tryStart applies only the limits of PostgreSQL and the kernel. checkStartup also leaves a margin.
func (m *Manager) tryStart(ctx context.Context, conf string) error {
	dir, err := m.createTrialDir()
	if err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(dir) }()
	if err := m.writeTrialFile(trialConfPath(dir), []byte(conf)); err != nil {
		return err
	}
	err = m.tryAllocation(ctx, dir)
	if errors.As(err, new(rejectedError)) { // the random name would make each result a new event
		return rejectedError(strings.ReplaceAll(err.Error(), dir, m.n.Config.Postgres.DataDir))
	}
	return err
}

func (m *Manager) tryAllocation(ctx context.Context, dir string) error {
	if m.n.Config.PGMajor() < 15 { // no shared_memory_size
		_, err := m.showTrialParameter(ctx, dir, "shared_buffers")
		return err
	}
	text, err := m.showTrialParameter(ctx, dir, "shared_memory_size")
	if err != nil {
		return err
	}
	var system unix.Sysinfo_t
	mb, err := strconv.ParseUint(text, 10, 64)
	if err := errors.Join(err, unix.Sysinfo(&system)); err != nil {
		return fmt.Errorf("compare PostgreSQL's need of memory: %w", err)
	}
	if have := (system.Totalram + system.Totalswap) * uint64(system.Unit); mb<<20 > have {
		return rejectedError(fmt.Sprintf("shared_buffers and other settings need %s of memory, and this host has %s",
			config.FormatBytes(mb<<20), config.FormatBytes(have)))
	}
	return m.checkHugePages(ctx, dir)
}

// fileStamps has the inode, size and change time of files, by path.
type fileStamps map[string]string

var includePattern = regexp.MustCompile(`(?i)^[ \t]*include(?:_dir|_if_exists)?[ \t=]*'?([^'\n]+)`)

// maxStamps ends a cycle of includes through links.
const maxStamps = 200

func (s fileStamps) add(path string) {
	var st unix.Stat_t
	_ = unix.Stat(path, &st) // zero for a missing file
	s[path] = fmt.Sprint(st.Ino, st.Size, st.Ctim)
}

func (s fileStamps) addWithIncludes(path string) {
	if s[path] != "" || len(s) > maxStamps {
		return
	}
	s.add(path)
	text, _ := fsx.ReadFile(path) // the trial reports an unreadable file
	for line := range strings.Lines(string(text)) {
		match := includePattern.FindStringSubmatch(line)
		if match == nil {
			continue
		}
		target := match[1]
		if !filepath.IsAbs(target) {
			target = filepath.Join(filepath.Dir(path), target)
		}
		files, _ := filepath.Glob(filepath.Join(target, "*.conf")) // none unless it is a directory
		for _, file := range append(files, target) {
			s.addWithIncludes(file)
		}
	}
}
