package doctor

import (
	"context"
	"fmt"
	"maps"
	"os"
	"os/user"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"pgha/api"
	"pgha/internal/base/diskcheck"
	"pgha/internal/base/fsx"
	"pgha/internal/base/remedy"
	"pgha/internal/base/wal"
	"pgha/internal/model/config"
)

const (
	// minFreeForData is the room that PostgreSQL and etcd need to start.
	minFreeForData = 64 << 20
	minFreeInodes  = 16
	// fillerTimeout limits the search of a disk. It begins at the top, where large files usually are.
	fillerTimeout = 2 * time.Second
	// A file is to blame if it has a twentieth of the disk or minFillerBytes. Likewise for a directory and the inodes.
	fillerShare    = 20
	minFillerBytes = 128 << 20
	minFillerFiles = 10_000
)

// neededDirs hold the system and other programs' databases, which no remedy may offer for deletion.
var neededDirs = []string{"/usr", "/boot", "/etc", "/var/lib"}

// checkDisks names the files that fill a disk of the node, with a command that asks before it deletes them. If the node's own files
// fill the disk, it returns nil, and the conditions of the disk have the remedy.
func checkDisks(ctx context.Context, cfg config.File, p config.Paths) error {
	needs := map[string]uint64{p.Lib: minFreeForData, p.Log: minFreeBytes, p.Run: minFreeBytes}
	if data := cfg.Postgres.DataDir; data != "" {
		needs[data], needs[filepath.Join(data, "pg_wal")], needs["/dev/shm"] = minFreeForData, minFreeForData, minFreeBytes
	}
	ctx, cancel := context.WithTimeout(ctx, fillerTimeout)
	defer cancel()
	for _, dir := range slices.Sorted(maps.Keys(needs)) {
		point := diskcheck.MountPoint(dir) // a full disk can be the reason why dir is missing
		var disk syscall.Statfs_t
		if syscall.Statfs(point, &disk) != nil {
			continue
		}
		free := disk.Bavail * uint64(disk.Bsize)
		lacksBytes := free < needs[dir]
		lacksInodes := disk.Files > 0 && disk.Ffree < minFreeInodes
		if !lacksBytes && !lacksInodes {
			continue
		}
		found := findFillers(ctx, point, func(path string, isDir bool) bool { return isNeeded(path, isDir, point, cfg, p) })
		switch {
		case lacksBytes && found.bytes >= min(disk.Blocks*uint64(disk.Bsize)/fillerShare, minFillerBytes):
			return found.blameFile(point, needs[dir]-free)
		case lacksInodes && found.count >= min(disk.Files/fillerShare, minFillerFiles) && !leadsToNode(found.dir, cfg, p):
			return found.blameDirectory(point)
		case lacksInodes: // the programs only say that no space is left, which df contradicts
			return fmt.Errorf("the disk %s has no room for more files (inodes): delete files that you do not need, or enlarge it", point)
		}
	}
	return nil
}

// dataMarkers are entries that reveal a directory of PostgreSQL, even a broken one, or a repository of pgBackRest.
var dataMarkers = []string{"PG_VERSION", "pg_wal", "global/pg_control", "archive_status", "archive.info", "backup.info"}

// isNeeded reports whether a file or a whole directory on the disk at point must stay.
func isNeeded(path string, isDir bool, point string, cfg config.File, p config.Paths) bool {
	name, data := filepath.Base(path), cfg.Postgres.DataDir
	hasMarker := func(marker string) bool {
		_, err := os.Lstat(filepath.Join(path, marker))
		return err == nil
	}
	switch {
	case leadsToNode(path, cfg, p):
		return false
	case strings.Contains(name, "swap"), strings.HasPrefix(name, "PostgreSQL."), wal.IsSegmentName(strings.TrimSuffix(name, ".partial")):
		return true // PostgreSQL. begins the names of shared memory
	case fsx.IsWithin(p.Lib, path), data != "" && fsx.IsWithin(data, path):
		return isDir // the node has no large file at these levels
	case isDir && (path == p.LogFiles().Postgres || strings.HasPrefix(name, "PG_") || slices.ContainsFunc(dataMarkers, hasMarker)):
		return true // PG_ begins the name of a tablespace
	}
	return slices.ContainsFunc(neededDirs, func(dir string) bool { return fsx.IsWithin(dir, path) && fsx.IsWithin(point, dir) })
}

// leadsToNode reports whether dir is the node's directory, its data directory, or one of their parents.
func leadsToNode(dir string, cfg config.File, p config.Paths) bool {
	return fsx.IsWithin(dir, p.Lib) || cfg.Postgres.DataDir != "" && fsx.IsWithin(dir, cfg.Postgres.DataDir)
}

// fillers are the largest file of a disk, and its directory with the most files.
type fillers struct {
	file, dir    string
	bytes, count uint64
}

// findFillers searches one file system level by level until ctx ends. It follows no link.
func findFillers(ctx context.Context, point string, isNeeded func(path string, isDir bool) bool) (found fillers) {
	var top syscall.Stat_t
	if syscall.Stat(point, &top) != nil {
		return found
	}
	for queue := []string{point}; len(queue) > 0 && ctx.Err() == nil; queue = queue[1:] {
		entries, _ := os.ReadDir(queue[0]) // the sandbox hides some directories
		var count uint64
		for _, entry := range entries {
			path := filepath.Join(queue[0], entry.Name())
			var st syscall.Stat_t
			if ctx.Err() != nil || syscall.Lstat(path, &st) != nil || st.Dev != top.Dev || isNeeded(path, entry.IsDir()) {
				continue
			}
			if entry.IsDir() {
				queue = append(queue, path)
			}
			if !entry.Type().IsRegular() {
				continue
			}
			count++
			const blockSize = 512 // a sparse file is smaller than its length
			if size := uint64(st.Blocks) * blockSize; size > found.bytes {
				found.file, found.bytes = path, size
			}
		}
		if count > found.count {
			found.dir, found.count = queue[0], count
		}
	}
	return found
}

func (f fillers) blameFile(point string, lacking uint64) error {
	cause := fmt.Errorf("the disk %s is full, and needs %s more; %s has %s and is no part of the database; enlarge the disk, move "+
		"that file to another one, or delete it if you do not need it",
		point, config.FormatBytes(lacking), api.Printable(f.file), config.FormatBytes(f.bytes))
	if strings.HasSuffix(f.file, ".log") || strings.HasPrefix(f.file, "/var/log/") { // deleting an open file frees nothing
		return remedy.With(cause, asOwner(f.file, "cp -i /dev/null "+remedy.Quote(f.file)))
	}
	return remedy.With(cause, asOwner(filepath.Dir(f.file), "rm -i "+remedy.Quote(f.file)))
}

func (f fillers) blameDirectory(point string) error {
	cause := fmt.Errorf("the disk %s has no room for more files (inodes), and %s has at least %d that are no part of the database; "+
		"delete them if you do not need them", point, api.Printable(f.dir), f.count)
	return remedy.With(cause, asOwner(f.dir, "find "+remedy.Quote(f.dir)+" -maxdepth 1 -type f -exec rm -I {} +"))
}

// asOwner lets a command run as the owner of a path, who could redirect root with a link. It returns "" for a command that a terminal
// cannot show.
func asOwner(path, command string) string {
	var st syscall.Stat_t
	if api.Printable(command) != command || syscall.Lstat(path, &st) != nil {
		return ""
	}
	if st.Uid == 0 {
		return command
	}
	owner, err := user.LookupId(strconv.Itoa(int(st.Uid)))
	if err != nil {
		return ""
	}
	return "env -C / runuser -u " + remedy.Quote(owner.Username) + " -- " + command
}
