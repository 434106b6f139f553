//go:build integration || full

package patroni

import "testing"

// tablespaceMappingScript prepares repeated base backups next to data that was moved aside.
const tablespaceMappingScript = `
import os, tempfile
with tempfile.TemporaryDirectory() as top:
    data, fast, disk = top + '/data', top + '/fast', top + '/disk'
    for made in (data + '.aside-1/pg_tblspc', fast + '/PG_15_2/1', disk + '/lost+found', disk + '/PG_14_2'):
        os.makedirs(made)
    os.symlink(fast, data + '.aside-1/pg_tblspc/7')
    def copy(what, *spaces):
        places = launcher.tablespace_mappings(data, 15, [(n, top + p) for n, p in spaces], 'now')
        print(what, {k[len(top):]: v[len(top):] for k, v in places.items()})
        return places
    copy('moved aside:', (7, '/fast'))
    os.makedirs(fast + '/pgha.now-7/PG_15_2/1')  # and was cut off
    copy('again:', (7, '/fast'), (8, '/new'))
    print('left:', sorted(os.listdir(fast)), os.listdir(fast + '/pgha.now-7'))
    os.makedirs(top + '/new/PG_15_2/1')
    copy('again:', (7, '/fast/pgha.then-7'), (8, '/new'))
    copy('a mount point:', (9, '/disk'))
    os.makedirs(disk + '/pgha.now-9/PG_15_2')
    copy('of a copy:', (9, '/disk/pgha.now-9'))
    os.unlink(data + '.copy')
    os.makedirs(disk + '/pgha.then-9/PG_15_2')
    copy('without a record:', (9, '/disk/pgha.then-9'))
    print('left:', sorted(os.listdir(disk)), os.listdir(fast + '/PG_15_2'))
`

// A base backup gets empty tablespace directories and deletes only the leftovers of an earlier attempt.
func TestLauncherMapsTablespacesForBaseBackup(t *testing.T) {
	runLauncherScript(t, tablespaceMappingScript,
		"\nmoved aside: {'/fast': '/fast/pgha.now-7'}\n",
		"\nagain: {'/fast': '/fast/pgha.now-7'}\nleft: ['PG_15_2', 'pgha.now-7'] []\n",
		"\nagain: {}\n",
		"\na mount point: {'/disk': '/disk/pgha.now-9'}\n",
		"\nof a copy: {}\n",
		"\nwithout a record: {'/disk/pgha.then-9': '/disk/pgha.now-9'}\n",
		"\nleft: ['PG_14_2', 'lost+found', 'pgha.now-9', 'pgha.then-9'] ['1']\n")
}
