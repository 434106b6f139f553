package diskcheck

import (
	"slices"
	"strings"
)

// mount is a line of /proc/PID/mountinfo.
type mount struct {
	point, device, deviceNumber string
	// readOnly is the state of the file system. That of the mount does not count: the service's sandbox makes most mounts read-only.
	readOnly bool
}

var unescape = strings.NewReplacer(`\040`, " ", `\011`, "\t", `\012`, "\n", `\134`, `\`).Replace

func parseMounts(table string) (mounts []mount) {
	for line := range strings.Lines(table) {
		before, after, _ := strings.Cut(strings.TrimSpace(line), " - ")
		ofMount, ofFileSystem := strings.Split(before, " "), strings.Split(after, " ")
		if len(ofMount) < 5 || len(ofFileSystem) < 3 {
			continue
		}
		options := strings.Split(ofFileSystem[2], ",")
		mounts = append(mounts, mount{
			point: unescape(ofMount[4]), device: unescape(ofFileSystem[1]), deviceNumber: ofMount[2],
			// After an error, the ext4 of recent kernels keeps "rw" and adds "emergency_ro".
			readOnly: options[0] == "ro" || slices.Contains(options, "emergency_ro"),
		})
	}
	return mounts
}

func (m mount) contains(path string) bool {
	return m.point == "/" || path == m.point || strings.HasPrefix(path, m.point+"/")
}

// findMount returns the file system of a path without links.
func findMount(mounts []mount, path string) (best mount, found bool) {
	for _, m := range mounts {
		if m.contains(path) && len(m.point) >= len(best.point) {
			best, found = m, true
		}
	}
	// The sandbox binds each writable directory onto itself. The operator knows only the outer mount point.
	for _, m := range mounts {
		if m.deviceNumber == best.deviceNumber && m.contains(best.point) {
			best = m
		}
	}
	return best, found
}
