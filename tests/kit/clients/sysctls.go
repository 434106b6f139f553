package clients

import (
	"errors"
	"fmt"
	"os"
	"strings"
)

// setSysctls applies printed settings to the clients' network namespace.
func (c *Cluster) setSysctls(settings []string) error {
	return c.lab.RunInSwitch(func() error {
		for _, setting := range settings {
			name, value, _ := strings.Cut(setting, "=")
			file := "/proc/sys/net/ipv4/" + strings.TrimPrefix(name, "net.ipv4.")
			old, err := os.ReadFile(file)
			if err == nil {
				err = os.WriteFile(file, []byte(value), 0o600)
			}
			if err != nil {
				return fmt.Errorf("set %s: %w", setting, err)
			}
			if c.oldSysctls[file] == nil {
				c.oldSysctls[file] = old
			}
		}
		return nil
	})
}

func (c *Cluster) restoreSysctls() error {
	return c.lab.RunInSwitch(func() error {
		var errs []error
		for file, old := range c.oldSysctls {
			errs = append(errs, os.WriteFile(file, old, 0o600))
		}
		return errors.Join(errs...)
	})
}
