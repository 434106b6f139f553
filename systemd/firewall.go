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
	// FirewallUnitName is the name of the unit that keeps the node shut from boot
	// until pgha is up.
	FirewallUnitName = "pgha-firewall.service"
	// FirewallUnitPath is where InstallFirewall writes it.
	FirewallUnitPath = "/etc/systemd/system/" + FirewallUnitName
	// FirewallDropInPath is what InstallFirewall adds to Debian's nftables.service,
	// whether or not that is installed: it may be later.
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

// FirewallUnitText gives the files at FirewallUnitPath and FirewallDropInPath, for
// the program at binPath and the policy that the daemon keeps at policyPath. It
// fails if one is not an absolute, clean path of letters, digits and "/._+-".
func FirewallUnitText(binPath, policyPath string) (unit, dropIn []byte, err error) {
	for _, path := range []string{binPath, policyPath} {
		if !plainPath.MatchString(path) || filepath.Clean(path) != path {
			return nil, nil, fmt.Errorf("path %q cannot stand in a unit file: "+
				"use an absolute path of letters, digits and . _ + -", path)
		}
	}
	data := struct{ Binary, Policy string }{binPath, policyPath}
	var u, d bytes.Buffer
	if err := errors.Join(firewallUnitTemplate.Execute(&u, data), firewallDropInTemplate.Execute(&d, data)); err != nil {
		return nil, nil, fmt.Errorf("render %s: %w", FirewallUnitName, err)
	}
	return u.Bytes(), d.Bytes(), nil
}

// InstallFirewall writes and enables the unit that shuts the node at boot, before
// the network is up, and has nftables.service do the same after it has removed all
// tables; neither does anything while pgha's table is in force or there is no file
// at policyPath. It starts nothing and may be repeated. It fails with ErrNoSystemd
// where there is none.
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
		return enable(ctx, conn, FirewallUnitName)
	})
}

// UninstallFirewall takes back what InstallFirewall did; the table in the kernel
// stays. It may be repeated, and does nothing where nothing is installed. It fails
// with ErrNoSystemd where there is no systemd.
func UninstallFirewall(ctx context.Context) error {
	return withConn(ctx, func(conn *dbus.Conn) error {
		if err := os.Remove(FirewallDropInPath); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("remove drop-in of nftables.service: %w", err)
		}
		// The directory may hold others' files; this call fails then.
		_ = os.Remove(filepath.Dir(FirewallDropInPath))
		return remove(ctx, conn, FirewallUnitName, FirewallUnitPath)
	})
}
