package pgbackrest

import "testing"

func TestNeedsCIFS(t *testing.T) {
	const mounts = `/dev/vda1 / ext4 rw 0 0
//files/pg /mnt/my\040share cifs rw 0 0
/dev/vdb /mnt/my\040share/disk xfs rw 0 0
systemd-1 /mnt/nfs autofs rw 0 0
nas:/pg /mnt/nfs nfs4 rw 0 0
systemd-1 /mnt/idle autofs rw 0 0
remote: /mnt/rclone fuse.rclone rw 0 0
nas:/pg /mnt/gluster fuse.glusterfs rw 0 0
`
	for dir, want := range map[string]bool{
		"/mnt/my share": true, "/mnt/my share/pg": true, "/mnt/idle": true, "/mnt/rclone": true,
		"/srv": false, "/mnt/my share2": false, "/mnt/my share/disk": false, "/mnt/nfs/pg": false, "/mnt/gluster": false,
	} {
		if got := needsCIFS(mounts, dir); got != want {
			t.Errorf("%s: got %t", dir, got)
		}
	}
}
