package programs

import (
	"debug/elf"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"golang.org/x/sys/unix"

	"pgha/api"
	"pgha/internal/base/fsx"
	"pgha/internal/pg/patroni"
)

// tuningDefaults returns the performance defaults that suit this host. dynamic is the value of Patroni's config key.
func tuningDefaults(c patroni.Config, dynamic map[string]any) map[string]string {
	var system unix.Utsname
	_ = unix.Uname(&system)                                            // an unknown kernel counts as old
	base, _ := fsx.ReadFile(filepath.Join(c.DataDir, api.WhereInitdb)) // absent before the first start
	return patroni.TuningFacts{
		PGMajor: c.PGMajor, LZ4: linksLZ4(filepath.Join(c.BinDir, "postgres")),
		Kernel: unix.ByteSliceToString(system.Release[:]), BaseConf: string(base), Dynamic: dynamic,
	}.Defaults()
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
