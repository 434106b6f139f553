package doctor

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"pgha/internal/base/diskcheck"
	"pgha/internal/base/remedy"
	"pgha/internal/model/config"
)

// findReadOnlyEntry returns the line of /etc/fstab that makes a directory of the node read-only, or nil. No disk has failed then.
func findReadOnlyEntry(p config.Paths) error {
	table, _ := os.ReadFile("/etc/fstab") // without it, the disk counts as failed
	return decideReadOnlyEntry(string(table), func(point string) bool {
		cfg, _ := config.Load(p.Config()) // without it, only pgha's own directories count
		return slices.ContainsFunc([]string{p.Lib, p.Etcd(), p.Log, cfg.Postgres.DataDir}, func(dir string) bool {
			return dir != "" && diskcheck.IsBelow(dir, point) && diskcheck.MountPoint(dir) == point
		})
	})
}

func decideReadOnlyEntry(table string, isNeeded func(point string) bool) error {
	for i, line := range strings.Split(table, "\n") {
		fields := strings.Fields(line)
		if len(fields) < 4 || strings.HasPrefix(fields[0], "#") || !slices.Contains(strings.Split(fields[3], ","), "ro") {
			continue
		}
		if point := filepath.Clean(fields[1]); isNeeded(point) {
			const command = `mount -o remount,rw %s && sed -i -E '%ds/(\s|,)ro(\s|,|$)/\1rw\2/' /etc/fstab && systemctl daemon-reload`
			cause := fmt.Errorf("line %d of /etc/fstab mounts %s read-only", i+1, point)
			return remedy.With(cause, fmt.Sprintf(command, remedy.Quote(point), i+1))
		}
	}
	return nil
}
