package programs

import (
	"debug/elf"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"pgha/api"
	"pgha/internal/base/fsx"
	"pgha/internal/base/memo"
	"pgha/internal/pg/patroni"
)

// tuningDefaults returns the performance defaults that suit this host. dynamic is the value of Patroni's config key.
func tuningDefaults(c patroni.Config, dynamic map[string]any) map[string]string {
	var system unix.Utsname
	_ = unix.Uname(&system) // an unknown kernel counts as old
	base := baseSettings(filepath.Join(c.DataDir, api.WhereInitdb))
	return patroni.TuningFacts{
		PGMajor: c.PGMajor, LZ4: linksLZ4(filepath.Join(c.BinDir, "postgres")),
		Kernel: unix.ByteSliceToString(system.Release[:]), BaseConf: base, Dynamic: dynamic,
	}.Defaults()
}

// fileVersion changes with a file's content, unless two writes fall into one tick of the file system's clock.
type fileVersion struct {
	device, inode uint64
	changed       unix.Timespec
}

var baseSettingsCache memo.Cache[fileVersion, string]

// baseSettings returns postgresql.base.conf without its 30 kB of comments, or "" before the first start. Each reconcile pass asks
// several times.
func baseSettings(path string) string {
	read := func() (string, error) {
		text, err := fsx.ReadFile(path)
		var settings strings.Builder
		for line := range strings.Lines(string(text)) {
			if line = strings.TrimSpace(line); line != "" && line[0] != '#' {
				settings.WriteString(line + "\n")
			}
		}
		return settings.String(), err
	}
	var st unix.Stat_t
	if unix.Stat(path, &st) != nil || time.Since(time.Unix(st.Ctim.Unix())) < time.Second {
		settings, _ := read()
		return settings
	}
	settings, _ := baseSettingsCache.Get(fileVersion{st.Dev, st.Ino, st.Ctim}, read)
	return settings
}

// lz4Programs holds the paths for which linksLZ4 was true, because every reconcile pass asks.
var lz4Programs sync.Map

// linksLZ4 reports whether a program uses the LZ4 library. An unreadable program does not.
func linksLZ4(program string) bool {
	if _, known := lz4Programs.Load(program); known {
		return true
	}
	f, err := elf.Open(program)
	if err != nil {
		return false
	}
	defer func() { _ = f.Close() }()
	libraries, err := f.ImportedLibraries()
	if err != nil || !slices.ContainsFunc(libraries, func(name string) bool { return strings.HasPrefix(name, "liblz4.") }) {
		return false
	}
	lz4Programs.Store(program, true)
	return true
}
