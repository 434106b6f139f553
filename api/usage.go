package api

import (
	"fmt"
	"strings"

	"pgha/internal/model/config"
)

// Usage is a data node's last sample of its resources. Unknown values are 0.
type Usage struct {
	// DiskFree and DiskTotal are the bytes of the data disk, or of the WAL disk if that has less free space.
	DiskFree       uint64 `json:"disk_free"`
	DiskTotal      uint64 `json:"disk_total"`
	DatabaseBytes  uint64 `json:"database_bytes,omitempty"` // all databases, without WAL
	Connections    int    `json:"connections,omitempty"`
	MaxConnections int    `json:"max_connections,omitempty"`
}

// UsageText returns the primary's database size and connections and each data node's free disk space, as far as they are known.
func (s Status) UsageText() string {
	var parts, disks []string
	for _, m := range s.Members {
		u := m.Usage
		if m.Name == s.Leader && u.DatabaseBytes > 0 {
			parts = append(parts, "databases "+config.FormatBytes(u.DatabaseBytes))
		}
		if m.Name == s.Leader && u.MaxConnections > 0 {
			parts = append(parts, fmt.Sprintf("%d of %d connections", u.Connections, u.MaxConnections))
		}
		if u.DiskTotal > 0 {
			disks = append(disks, fmt.Sprintf("%s (%d%%) on %s", config.FormatBytes(u.DiskFree), 100*u.DiskFree/u.DiskTotal, m.Name))
		}
	}
	if len(disks) > 0 {
		parts = append(parts, "free disk "+strings.Join(disks, ", "))
	}
	return strings.Join(parts, "; ")
}
