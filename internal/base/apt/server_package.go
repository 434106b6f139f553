package apt

import (
	"context"
	"slices"
	"strconv"
	"strings"
)

// limitPostgres replaces the metapackage postgresql if it would install an unsupported version, as PGDG's does after a
// new major release. apt's lists must be current.
func limitPostgres(ctx context.Context, pkgs []Package) []Package {
	i := slices.IndexFunc(pkgs, func(p Package) bool { return p.MaxMajor > 0 })
	if i < 0 {
		return pkgs
	}
	known, _ := Candidates(ctx, pkgs[i].Name) // the installation reports a broken apt
	version, _, _ := strings.Cut(known[pkgs[i].Name].Available, "+")
	if major, err := strconv.Atoi(version); err == nil && major > pkgs[i].MaxMajor {
		pkgs = slices.Clone(pkgs)
		pkgs[i].Name += "-" + strconv.Itoa(pkgs[i].MaxMajor)
	}
	return pkgs
}
