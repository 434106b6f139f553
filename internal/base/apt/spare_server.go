package apt

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"pgha/internal/base/reasons"
	"pgha/internal/base/run"
)

// ErrPrimaryInUse means that an installation would replace files of the running primary, and changed nothing. New sessions would
// load the new libraries into the old server, which can fail. Test for it with [IsPrimaryInUse].
var ErrPrimaryInUse = reasons.PrimaryInUse.Attach(errors.New("apt would replace files of the running primary"))

// IsPrimaryInUse reports whether err, also from another process or node, is [ErrPrimaryInUse].
func IsPrimaryInUse(err error) bool { return errors.Is(err, reasons.PrimaryInUse) }

// CheckSparesPrimary returns [ErrPrimaryInUse] if installing the packages would replace the server or an extension of the
// primary's major version. A major version of 0 means that this host runs no primary. apt's lists must be current.
func CheckSparesPrimary(ctx context.Context, major int, packages []string) error {
	if major == 0 || len(packages) == 0 {
		return nil
	}
	// If apt cannot install the packages, the simulation lists nothing and the installation reports the cause.
	args := append([]string{"--simulate", "--no-install-recommends", allowHeld, "install", "--"}, packages...)
	simulation, _ := run.Output(ctx, "apt-get", args...)
	if names := replacedServerPackages(simulation, major); len(names) > 0 {
		return fmt.Errorf("%w (%s): pgha upgrade postgres switches over first", ErrPrimaryInUse, strings.Join(names, ", "))
	}
	return nil
}

// replacedServerPackages returns the installed packages of a major version that a simulation of apt-get upgrades.
func replacedServerPackages(simulation string, major int) (names []string) {
	for _, line := range upgradableRE.FindAllStringSubmatch(simulation, -1) {
		if isServerPackage(line[1], major) {
			names = append(names, line[1])
		}
	}
	return names
}

func isServerPackage(name string, major int) bool {
	m := packageMajorRE.FindStringSubmatch(name)
	return m != nil && m[1] == strconv.Itoa(major) && !strings.HasPrefix(name, "postgresql-doc-")
}
