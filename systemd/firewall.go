package systemd

import (
	"bytes"
	"context"
	_ "embed"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"text/template"

	"github.com/coreos/go-systemd/v22/dbus"

	"pgha/internal/base/fsx"
)

const (
	// FirewallUnitName is the unit that keeps the node firewalled from boot until pgha is up.
	FirewallUnitName = "pgha-firewall.service"
	// FirewallUnitPath is where InstallFirewall writes the unit.
	FirewallUnitPath = "/etc/systemd/system/" + FirewallUnitName
	// FirewallDropInPath is the drop-in for Debian's nftables.service. InstallFirewall always writes it, because that service may
	// be installed later.
	FirewallDropInPath = "/etc/systemd/system/nftables.service.d/pgha.conf"
)

var (
	//go:embed pgha-firewall.service.tmpl
	firewallUnitSource string
	//go:embed nftables.service.tmpl
	firewallDropInSource string

	firewallUnitTemplate   = template.Must(template.New(FirewallUnitName).Parse(firewallUnitSource))
	firewallDropInTemplate = template.Must(template.New("nftables.service").Parse(firewallDropInSource))
)

// FirewallUnitText renders the files for FirewallUnitPath and FirewallDropInPath, given the pgha binary and the daemon's policy
// file. Both paths must be absolute, clean, and made of letters, digits and "/._+-".
func FirewallUnitText(binPath, policyPath string) (unit, dropIn []byte, err error) {
	for _, path := range []string{binPath, policyPath} {
		if !safePathPattern.MatchString(path) || filepath.Clean(path) != path {
			return nil, nil, fmt.Errorf("path %q cannot be used in a unit file: use an absolute path of letters, digits and . _ + -", path)
		}
	}
	data := struct{ Binary, Policy string }{binPath, policyPath}
	var u, d bytes.Buffer
	if err := errors.Join(firewallUnitTemplate.Execute(&u, data), firewallDropInTemplate.Execute(&d, data)); err != nil {
		return nil, nil, fmt.Errorf("render %s: %w", FirewallUnitName, err)
	}
	return u.Bytes(), d.Bytes(), nil
}

// InstallFirewall writes and enables the unit that firewalls the node at boot, before the network is up. It makes
// nftables.service do the same after flushing all tables. Neither acts while pgha's table is loaded or policyPath is missing.
// InstallFirewall is idempotent and starts no unit. It returns ErrNoSystemd without systemd.
func InstallFirewall(ctx context.Context, binPath, policyPath string) error {
	unit, dropIn, err := FirewallUnitText(binPath, policyPath)
	if err != nil {
		return err
	}
	return withConn(ctx, func(conn *dbus.Conn) error {
		err := os.MkdirAll(filepath.Dir(FirewallDropInPath), 0o755)
		if err == nil {
			err = fsx.WriteFile(FirewallDropInPath, dropIn, 0o644, fsx.KeepOwner, fsx.KeepOwner)
		}
		if err == nil {
			err = fsx.WriteFile(FirewallUnitPath, unit, 0o644, fsx.KeepOwner, fsx.KeepOwner)
		}
		if err != nil {
			return fmt.Errorf("install %s: %w", FirewallUnitName, err)
		}
		return enableUnit(ctx, conn, FirewallUnitName)
	})
}

// UninstallFirewall undoes InstallFirewall, but leaves the table in the kernel. It is idempotent and returns ErrNoSystemd without systemd.
func UninstallFirewall(ctx context.Context) error {
	return withConn(ctx, func(conn *dbus.Conn) error {
		if err := os.Remove(FirewallDropInPath); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("remove drop-in of nftables.service: %w", err)
		}
		// Fails harmlessly if the directory holds other files.
		_ = os.Remove(filepath.Dir(FirewallDropInPath))
		return removeUnit(ctx, conn, FirewallUnitName, FirewallUnitPath)
	})
}
