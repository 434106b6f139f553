package host

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
)

// temporaryDiskModel starts the model name of a local NVMe disk on Azure. Managed disks have another model.
const temporaryDiskModel = "Microsoft NVMe Direct Disk"

// temporaryDiskLinks are the names below /dev that the udev rules of cloud-init and Azure's agent give a SCSI temporary disk.
var temporaryDiskLinks = []string{"disk/cloud/azure_resource", "disk/azure/resource"}

// TemporaryDiskError describes a path for which [OnTemporaryDisk] is true.
func TemporaryDiskError(path string) error {
	return fmt.Errorf("%s is on Azure's temporary disk, whose data is lost when the VM is deallocated or moved: use a managed disk", path)
}

// OnTemporaryDisk reports whether path is stored on Azure's temporary disk, or would be once created. It sends no request.
func OnTemporaryDisk(path string) bool { return onTemporaryDisk("/", path) }

// onTemporaryDisk reads sys, dev and run below root.
func onTemporaryDisk(root, path string) bool {
	var st unix.Stat_t
	for unix.Stat(path, &st) != nil {
		if path == filepath.Dir(path) {
			return false
		}
		path = filepath.Dir(path)
	}
	return isTemporaryDevice(root, filepath.Join(root, fmt.Sprintf("sys/dev/block/%d:%d", unix.Major(st.Dev), unix.Minor(st.Dev))))
}

// isTemporaryDevice reports whether a block device in sysfs is a temporary disk, or a partition or volume that uses one.
func isTemporaryDevice(root, device string) bool {
	device, err := filepath.EvalSymlinks(device)
	if err != nil {
		return false // for example a network file system
	}
	read := func(path ...string) string {
		data, _ := os.ReadFile(filepath.Join(path...)) // each file exists only for some devices
		return strings.TrimSpace(string(data))
	}
	if read(device, "partition") != "" {
		return isTemporaryDevice(root, filepath.Dir(device))
	}
	// The daemon's private /dev has no links, but udev's database lists them too.
	record := strings.Split(read(root, "run/udev/data", "b"+read(device, "dev")), "\n")
	for _, link := range temporaryDiskLinks {
		target, err := os.Readlink(filepath.Join(root, "dev", link))
		if err == nil && filepath.Base(target) == filepath.Base(device) || slices.Contains(record, "S:"+link) {
			return true
		}
	}
	parts, _ := os.ReadDir(filepath.Join(device, "slaves")) // of LVM, RAID and encrypted volumes
	return strings.HasPrefix(read(device, "device/model"), temporaryDiskModel) || slices.ContainsFunc(parts, func(e os.DirEntry) bool {
		return isTemporaryDevice(root, filepath.Join(device, "slaves", e.Name()))
	})
}
