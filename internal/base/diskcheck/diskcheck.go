// Package diskcheck finds file systems that the kernel has shut down or made read-only, as it does after a failed write to the journal.
//
// It never writes. A write would keep an idle disk busy, and on a hung disk it would block a thread so that the process cannot exit.
package diskcheck

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
)

// Remedy is the advice for every failed disk.
const Remedy = "find the cause with dmesg on that host, then repair or replace the disk: pgha help failed-disk"

// Describe names each failed file system that holds one of the directories, which need not exist. It returns "" if there is none, or
// if ctx ends first. dirs is a function because listing the directories can hang too.
func Describe(ctx context.Context, dirs func() []string) string {
	result := make(chan string, 1)
	go func() {
		table, _ := os.ReadFile("/proc/self/mountinfo") // without it, no disk can be named
		result <- describe(parseMounts(string(table)), dirs(), returnsIOErrors)
	}()
	select {
	case text := <-result:
		return text
	case <-ctx.Done():
		return ""
	}
}

func describe(mounts []mount, dirs []string, returnsIOErrors func(point string) bool) string {
	var seen, failures []string
	for _, dir := range dirs {
		m, found := findMount(mounts, resolveLinks(dir))
		if !found || slices.Contains(seen, m.deviceNumber) {
			continue
		}
		seen = append(seen, m.deviceNumber)
		switch {
		case returnsIOErrors(m.point):
			failures = append(failures, fmt.Sprintf("%s (%s) returns I/O errors", m.point, m.device))
		case m.readOnly:
			failures = append(failures, fmt.Sprintf("%s (%s) is read-only", m.point, m.device))
		}
	}
	return strings.Join(failures, ", and ")
}

// returnsIOErrors asks for an attribute that does not exist. After a shutdown, ext4 still answers stat from its cache, but not this.
func returnsIOErrors(point string) bool {
	_, err := unix.Getxattr(point, "user.pgha", nil)
	return errors.Is(err, unix.EIO)
}

// resolveLinks is like [filepath.EvalSymlinks], but keeps the names that are missing or unreadable.
func resolveLinks(path string) string {
	const maxLinks = 40 // the kernel's limit
	resolved, names := "/", strings.Split(path, "/")
	for links := 0; len(names) > 0 && links < maxLinks; {
		next := filepath.Join(resolved, names[0])
		names = names[1:]
		target, err := os.Readlink(next)
		if err != nil {
			resolved = next
			continue
		}
		if filepath.IsAbs(target) {
			resolved = "/"
		}
		names = append(strings.Split(target, "/"), names...)
		links++
	}
	return resolved
}
