package setup

import (
	"fmt"
	"net/netip"
	"os"
	"slices"
	"strings"

	"pgha/internal/base/host"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
)

// NodeOptions are the flags that init and join share. Empty values select the defaults.
type NodeOptions struct {
	Name, Address, Memory string
	SANs                  []string // additional names for the node's certificates
	Ports                 []string // as NAME=N
}

// nodeConfig validates the options and returns the node's configuration.
func (s *Setup) nodeConfig(o NodeOptions, role cluster.NodeRole) (config.File, error) {
	cfg := config.Default()
	cfg.Role, cfg.Name = role, o.Name
	if cfg.Name == "" {
		name, err := os.Hostname()
		if err != nil {
			return cfg, fmt.Errorf("read host name: %w", err)
		}
		cfg.Name = config.NodeName(name)
	}
	if err := cluster.ValidateNodeName(cfg.Name); err != nil {
		return cfg, fmt.Errorf("%w (choose one with --name)", err)
	}
	var err error
	if o.Address != "" {
		cfg.Address, err = netip.ParseAddr(o.Address)
		if err != nil {
			return cfg, fmt.Errorf("--address %q is not an IP address", o.Address)
		}
	} else {
		cfg.Address, err = host.DefaultAddress()
		if err != nil {
			return cfg, fmt.Errorf("%w (choose one with --address)", err)
		}
	}
	if o.Memory != "" {
		if _, err := config.ParseBytes(o.Memory); err != nil {
			return cfg, fmt.Errorf("--memory: %w", err)
		}
		cfg.Postgres.Memory = config.CanonicalSize(o.Memory)
	}
	for _, port := range o.Ports {
		if err := cfg.SetPort(port); err != nil {
			return cfg, fmt.Errorf("--port %s: %w", port, err)
		}
	}
	if err := cfg.Validate(); err != nil {
		return cfg, err
	}
	if _, err := o.certificateNames(); err != nil {
		return cfg, err
	}
	return cfg, s.sys.checkAddress(cfg)
}

// certificateNames returns the given SANs and the host name. Clients connect to the host name, which may differ from the node name:
// a node name has no hyphen and no domain.
func (o NodeOptions) certificateNames() ([]string, error) {
	var out []string
	add := func(s string) {
		if !slices.Contains(out, s) {
			out = append(out, s)
		}
	}
	for _, s := range o.SANs {
		name, err := cluster.ParseSAN(s)
		if err != nil {
			return nil, fmt.Errorf("--san: %w", err)
		}
		add(name)
	}
	// Clients cannot connect to an invalid host name, so it is skipped.
	if full, err := cluster.ParseSAN(hostname()); err == nil && !strings.HasPrefix(full, "localhost") {
		short, _, _ := strings.Cut(full, ".")
		add(short)
		add(full)
	}
	return out, nil
}

func hostname() string {
	name, err := os.Hostname()
	if err != nil {
		return "this host"
	}
	return name
}
