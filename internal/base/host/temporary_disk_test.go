package host

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

func TestOnTemporaryDisk(t *testing.T) {
	for device, want := range map[string]bool{
		"sda": false, "sda/sda1": false, "sdb": true, "sdb/sdb1": true, "sdc": true, "sdd": true,
		"nvme0n1": false, "nvme1n1": true, "md0": true, "dm-0": true, "dm-1": false, "unknown": false,
	} {
		root := t.TempDir()
		var st unix.Stat_t
		err := unix.Stat(root, &st)
		for path, content := range map[string]string{
			fmt.Sprintf("sys/dev/block/%d:%d", unix.Major(st.Dev), unix.Minor(st.Dev)): "-> ../../" + device,

			"dev/disk/cloud/azure_resource": "-> ../../sdb",
			"dev/disk/azure/resource":       "-> ../../sdc",
			"run/udev/data/b8:0":            "S:disk/azure/root\n",
			"run/udev/data/b8:48":           "S:disk/by-id/x\nS:disk/azure/resource\nI:1\n",
			"sys/sda/dev":                   "8:0\n",
			"sys/sda/sda1/partition":        "1\n",
			"sys/sdb/sdb1/partition":        "1\n",
			"sys/sdc/dev":                   "8:32\n",
			"sys/sdd/dev":                   "8:48\n",
			"sys/nvme0n1/device/model":      "MSFT NVMe Accelerator v1.0\n",
			"sys/nvme1n1/device/model":      "Microsoft NVMe Direct Disk v2   \n",
			"sys/md0/slaves/nvme0n1":        "-> ../../nvme0n1",
			"sys/md0/slaves/nvme1n1":        "-> ../../nvme1n1",
			"sys/dm-0/slaves/md0":           "-> ../../md0",
			"sys/dm-1/slaves/sda1":          "-> ../../sda/sda1",
		} {
			path = filepath.Join(root, path)
			err = errors.Join(err, os.MkdirAll(filepath.Dir(path), 0o755))
			if target, ok := strings.CutPrefix(content, "-> "); ok {
				err = errors.Join(err, os.Symlink(target, path))
			} else {
				err = errors.Join(err, os.WriteFile(path, []byte(content), 0o644))
			}
		}
		if err != nil {
			t.Fatal(err)
		}
		if got := onTemporaryDisk(root, root+"/not/created"); got != want {
			t.Errorf("%s: got %t, want %t", device, got, want)
		}
	}
}
