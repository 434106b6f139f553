package pgbackrest

import (
	"os"
	"strings"
)

// NeedsCIFS reports whether the store is a directory on a file system that may lack symbolic links.
// It reads the mount table, because statfs blocks while a file server is unreachable.
func (s Store) NeedsCIFS() bool {
	if s.Kind != Directory {
		return false
	}
	mounts, _ := os.ReadFile("/proc/self/mounts") // without the table, pgBackRest's default applies
	return needsCIFS(string(mounts), s.Path)
}

var mountEscapes = strings.NewReplacer(`\040`, " ", `\134`, `\`)

func needsCIFS(mounts, dir string) bool {
	var deepest, fsType string
	for line := range strings.Lines(mounts) {
		fields := strings.Split(line, " ")
		if len(fields) < 3 {
			continue
		}
		point := strings.TrimSuffix(mountEscapes.Replace(fields[1]), "/") + "/"
		if strings.HasPrefix(dir+"/", point) && len(point) >= len(deepest) {
			deepest, fsType = point, fields[2]
		}
	}
	switch fsType {
	case "cifs", "smb3", "fuse", "autofs": // autofs: a share that is mounted on first use
		return true
	case "fuse.ceph-fuse", "fuse.glusterfs": // POSIX file systems keep the directory fsync, which the type cifs omits
		return false
	}
	return strings.HasPrefix(fsType, "fuse.")
}
