package install

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"

	"pgha/internal/base/apt"
	"pgha/internal/base/host"
	"pgha/internal/base/run"
	"pgha/internal/model/cluster"
	"pgha/internal/pg/patroni"
	"pgha/internal/pg/pgbackrest"
)

const patroniPackage, haproxyPackage, backupPackage = "patroni", "haproxy", "pgbackrest"

// checkedPackages are the packages whose versions matter, besides PostgreSQL's.
var checkedPackages = []string{patroniPackage, haproxyPackage, backupPackage}

// PackagePlan says which packages a data node installs, and from where.
type PackagePlan struct {
	Packages []apt.Package
	Major    int      // of PostgreSQL; 0 if unknown until apt's lists are updated
	Notes    []string // sentences for the operator
	// OfferError is set if apt's present lists offer a version that does not fit. An update of the lists may change that.
	OfferError error

	facts packageFacts
	pgdg  *apt.PGDG // nil unless PostgreSQL may have to come from PGDG
}

// packageFacts is the input of decidePackages.
type packageFacts struct {
	system     host.System
	missing    []apt.Package
	server     int                      // the installed PostgreSQL version that the node would run, or 0
	installed  map[string]string        // the programs' versions by package name, however they were installed
	patroniDir string                   // where Python finds Patroni, or ""
	offered    map[string]apt.Candidate // empty on a fresh cloud image
}

// PlanPackages plans a data node's packages for a PostgreSQL major version, or for the host's default if major is 0. It refuses an
// unsupported system and changes nothing.
func PlanPackages(ctx context.Context, major int, pgdg apt.PGDG) (PackagePlan, error) {
	f := packageFacts{system: host.LocalSystem(), missing: MissingPackages(cluster.RoleData, major), installed: installedVersions(ctx)}
	f.patroniDir, _ = patroni.ModuleDir() // Patroni may be missing
	if pg, err := ChoosePostgres(major); err == nil {
		f.server = pg.Major
	}
	if len(f.missing) > 0 {
		f.offered, _ = queryOffers(ctx, f.missing) // the installation reports a broken apt
	}
	return decidePackages(f, major, pgdg)
}

// AddExtensions adds the missing packages of the setting extension_packages. They are optional, so that a system without one of them
// can still recover a cluster. The node then reports what its databases lack.
func (p *PackagePlan) AddExtensions(ctx context.Context, suffixes []string) {
	for _, suffix := range suffixes {
		if name := cluster.ExtensionPackage(suffix, p.Major); !apt.IsInstalled(ctx, name) {
			p.Packages = append(p.Packages, apt.Package{Name: name, Purpose: "the databases use it", Optional: true})
		}
	}
}

// CheckSystem refuses a data node on an unsupported system, unless programs that fit are installed.
func CheckSystem(ctx context.Context, role cluster.NodeRole) (err error) {
	if role == cluster.RoleData && host.LocalSystem().Support == host.Refused {
		_, err = PlanPackages(ctx, 0, apt.PGDG{})
	}
	return err
}

var releaseRE = regexp.MustCompile(`\d+\.\d+(\.\d+)?`)

func installedVersions(ctx context.Context) map[string]string {
	out, _ := run.Output(ctx, "/usr/sbin/haproxy", "-v") // a missing program has no version
	versions := map[string]string{haproxyPackage: releaseRE.FindString(out), backupPackage: pgbackrest.InstalledRelease(ctx)}
	if v, err := patroni.ModuleVersion(); err == nil {
		versions[patroniPackage] = v.String()
	}
	return versions
}

func queryOffers(ctx context.Context, pkgs []apt.Package) (map[string]apt.Candidate, error) {
	names := slices.Clone(checkedPackages)
	for _, p := range pkgs {
		names = append(names, p.Name)
	}
	return apt.Candidates(ctx, names...)
}

// checkVersion rejects a version of one of checkedPackages that is too old for pgha or for PostgreSQL major. An unknown version passes.
func checkVersion(name, version string, major int) error {
	release := releaseRE.FindString(version)
	v, err := patroni.ParseVersion(release)
	switch known := err == nil; {
	case !known:
	case name == patroniPackage:
		return cmp.Or(v.CheckSupported(), v.CheckCompatible(major))
	case name == haproxyPackage && v.Compare(patroni.Version{Major: 2, Minor: 6}) < 0:
		return fmt.Errorf("HAProxy %s does not work with pgha: install 2.6 or newer", release)
	case name == backupPackage && v.Compare(patroni.Version{Major: 2, Minor: 39}) < 0:
		return fmt.Errorf("pgBackRest %s does not work with pgha: install 2.39 or newer", release)
	case name == backupPackage:
		return pgbackrest.SupportsPostgres(release, major)
	}
	return nil
}

func decidePackages(f packageFacts, major int, pgdg apt.PGDG) (PackagePlan, error) {
	p := PackagePlan{Packages: slices.Clone(f.missing), facts: f}
	p.Major = cmp.Or(major, f.server, defaultMajor(f.offered), f.system.Postgres)
	// pgBackRest is absent from this check, because a node can run without backups.
	tooOld := cmp.Or(patroni.WithModuleDir(checkVersion(patroniPackage, f.installed[patroniPackage], 0), f.patroniDir),
		checkVersion(haproxyPackage, f.installed[haproxyPackage], 0))
	if f.system.Support == host.Refused && (tooOld != nil || len(p.unavailable(nil)) > 0) {
		return p, fmt.Errorf("a data node cannot run on %s: %s. Use %s; this host can still be a witness. Nothing was changed",
			f.system.Name, f.system.Reason, host.SupportedSystems())
	}
	if tooOld != nil {
		return p, tooOld
	}
	p.chooseSource(major, pgdg)
	for _, name := range []string{patroniPackage, backupPackage} {
		// With PGDG, upgrade even a version that fits: other nodes get PGDG's, and pgBackRest needs the same version on all.
		v := f.installed[name]
		if v != "" && f.server == 0 && !p.installs(name) && (p.pgdg != nil || checkVersion(name, v, p.Major) != nil) {
			p.Packages = append(p.Packages, apt.Package{Name: name, Purpose: "must match PostgreSQL"})
		}
	}
	if p.pgdg == nil {
		p.OfferError = p.checkVersions(f.offered)
		if names := p.unavailable(f.offered); len(names) > 0 {
			p.Notes = append(p.Notes, fmt.Sprintf("apt's lists lack %s: setup updates the lists, and installs nothing "+
				"if a package is missing or too old.", strings.Join(names, ", ")))
		}
	}
	if f.system.Support == host.Unlisted {
		p.Notes = append(p.Notes, fmt.Sprintf("pgha is not tested on %s; it is made for %s.", f.system.Name, host.SupportedSystems()))
	}
	return p, nil
}

// defaultMajor returns the version that the metapackage postgresql installs, or 0 if apt does not know it.
func defaultMajor(offered map[string]apt.Candidate) int {
	return min(apt.MajorVersion(offered["postgresql"].Available), patroni.NewestPostgres)
}

// chooseSource decides where PostgreSQL comes from, and notes it.
func (p *PackagePlan) chooseSource(wanted int, pgdg apt.PGDG) {
	f := p.facts
	offer := cmp.Or(f.offered[fmt.Sprintf("postgresql-%d", p.Major)].Available, f.offered["postgresql"].Available)
	older, isOlder := apt.OlderReleaseFor(p.Major, f.system)
	source := "from apt's sources"
	switch {
	case p.Major == 0:
		p.Notes = append(p.Notes, "The node runs the PostgreSQL version that apt installs by default.")
		return
	case f.server != 0:
		source = "from this host's existing installation"
	case strings.Contains(offer, "pgdg"):
		source = "from PGDG, which is in apt's sources"
	case p.Major == f.system.Postgres:
		source = "from " + f.system.ShortName()
	case offer != "" || wanted == 0:
	case isOlder:
		source = "from " + older.ShortName() + ": setup adds that release to apt's sources, only for packages that no other source has"
	case f.system.Codename != "":
		p.pgdg = &pgdg
		source = fmt.Sprintf("from PGDG, with its Patroni and pgBackRest: setup adds %s to apt's sources", pgdg.URL())
	}
	p.Notes = append(p.Notes, fmt.Sprintf("The node runs PostgreSQL %d %s.", p.Major, source))
}

func (p *PackagePlan) installs(name string) bool {
	return slices.ContainsFunc(p.Packages, func(pkg apt.Package) bool { return pkg.Name == name })
}

// unavailable returns the required packages that are not on offer.
func (p *PackagePlan) unavailable(offered map[string]apt.Candidate) (names []string) {
	for _, pkg := range p.Packages {
		if !pkg.Optional && offered[pkg.Name].Available == "" {
			names = append(names, pkg.Name)
		}
	}
	return names
}

// checkVersions checks the versions that apt would install. With a new server, that includes pgBackRest, which the daemon adds later.
func (p *PackagePlan) checkVersions(offered map[string]apt.Candidate) error {
	for _, name := range checkedPackages {
		if p.installs(name) || name == backupPackage && p.facts.server == 0 && p.facts.installed[name] == "" {
			if err := checkVersion(name, offered[name].Available, cmp.Or(defaultMajor(offered), p.Major)); err != nil {
				return fmt.Errorf("apt's sources on %s offer a version that is too old: %w", p.facts.system.Name, err)
			}
		}
	}
	return nil
}

// checkOffers checks that apt's updated lists have all packages, in versions that fit.
func (p *PackagePlan) checkOffers(offered map[string]apt.Candidate) error {
	names := p.unavailable(offered)
	remedy := "check apt's sources and the output of apt-get update"
	switch {
	case len(names) == 0:
		return p.checkVersions(offered)
	case p.pgdg != nil && strings.HasPrefix(names[0], "postgresql-"):
		remedy = fmt.Sprintf("check that %s has it for %s (--pgdg-mirror, --pgdg-key), or create the cluster with another version",
			p.pgdg.URL(), p.facts.system.Codename)
	case p.facts.system.ID == host.Ubuntu && offered[haproxyPackage].InRepository: // the component main works
		remedy = "enable Ubuntu's component universe with add-apt-repository universe, and repeat the command"
	}
	return fmt.Errorf("apt has no package %s: %s", strings.Join(names, ", "), remedy)
}

// Install updates apt's lists, checks the versions on offer, and installs the packages. A refusal leaves no new apt source.
func (p *PackagePlan) Install(ctx context.Context, out io.Writer) error {
	return apt.InstallChecked(ctx, p.Packages, p.pgdg, out, func() error {
		offered, err := queryOffers(ctx, p.Packages)
		if err != nil {
			return err
		}
		return p.checkOffers(offered)
	})
}
