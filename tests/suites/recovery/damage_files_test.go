//go:build full && extended

package recovery

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"

	"pgha/api"
	"pgha/internal/gate"
	"pgha/internal/node"
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/safety"
)

// documentsFile returns the path, on the hosts, of the relation that is damaged. Both nodes have written it.
func (d *damageTrial) documentsFile(t *testing.T) string {
	relation := "documents"
	if d.inToast {
		relation = d.Query(t, "n1", "SELECT reltoastrelid::regclass FROM pg_class WHERE oid = 'documents'::regclass")
	}
	d.Query(t, "n1", "VACUUM (FREEZE, ANALYZE) documents") // no later change writes a cached page over the damage
	d.RelationFile(t, clustertest.OtherDataNode(d.AwaitHealthy(t).Leader), relation)
	return clustertest.DataDir + "/" + d.Query(t, "n1", "SELECT pg_relation_filepath('"+relation+"')")
}

func (d *damageTrial) inflict(t *testing.T) {
	page := 1 + d.random.IntN(40)
	switch d.harm {
	case "zeroed":
		const script = "dd if=/dev/zero of=%s bs=8192 seek=%d count=1 conv=notrunc,fsync"
		d.shell(t, d.find(d.node), fmt.Sprintf(script, d.documentsFile(t), page))
	case "truncated":
		d.shell(t, d.find(d.node), fmt.Sprintf("truncate --size=%d %s", page*8192, d.documentsFile(t)))
	default:
		d.punchWAL(t, page)
	}
	logf(t, "damaged %s: %+v", d.node, d.damage)
}

// punchWAL zeroes a sector some megabytes before the end of the WAL, during a power cut. The intact node boots last.
func (d *damageTrial) punchWAL(t *testing.T, page int) {
	d.Query(t, "n1", "SELECT pg_switch_wal()")
	d.Query(t, "n1", "CHECKPOINT")
	file, offsetText, _ := strings.Cut(d.Query(t, "n1", "SELECT * FROM pg_walfile_name_offset(pg_current_wal_lsn())"), "|")
	offset, err := strconv.Atoi(offsetText)
	clustertest.Must(t, err)
	end := d.Query(t, "n1", "SELECT max(pg_logical_emit_message(true, 'filler', repeat('x', 4000))) - '0/0' FROM generate_series(1, 1000)")
	d.awaitReplicatedCommit(t)
	d.awaitWatermark(t, end)
	clustertest.Must(t, d.PowerOff(dataNodes...))
	clustertest.Must(t, d.Host(d.node).PowerOn(limit(t))) // without pgha
	const script = "dd if=/dev/zero of=%s/pg_wal/%s bs=512 seek=%d count=1 conv=notrunc,nocreat,fsync"
	d.shell(t, d.find(d.node), fmt.Sprintf(script, clustertest.DataDir, file, offset/512+16*page))
	clustertest.Must(t, d.Run(limit(t), d.node))
	if d.role == "primary" {
		d.AwaitStatus(t, d.node, "the end of its recovery", func(s api.Status) bool {
			return s.Conditions.Has(api.CodeCommitsMissing)
		})
	}
	clustertest.Must(t, d.PowerOn(limit(t), clustertest.OtherDataNode(d.node)))
	d.AwaitCommit(t, d.writer)
	d.followAdvice(t)
}

// awaitWatermark waits out the moments for which the manual promises no protection.
func (d *damageTrial) awaitWatermark(t *testing.T, position string) {
	lsn, err := strconv.ParseUint(position, 10, 64)
	clustertest.Must(t, err)
	etcd, key := d.EtcdClient(t, "n1"), node.GatePrefix+d.AwaitHealthy(t).ClusterID+"/record"
	clustertest.AwaitTrue(t, "the watermark", func() bool {
		stored, err := etcd.Get(limit(t), key)
		clustertest.Must(t, err)
		record, err := gate.ParseRecord(stored.Kvs[0].Value)
		return err == nil && record.Acked.LSN >= lsn
	})
}

// checkFiles reads the disks, because a query would find the lost pages in shared_buffers.
func (d *damageTrial) checkFiles(t *testing.T) {
	file := d.documentsFile(t)
	var pages []int
	for _, name := range dataNodes {
		contents, err := d.Host(name).Command(limit(t), "cat", file).Output()
		clustertest.Must(t, err)
		used := 0
		for page := range slices.Chunk(contents, 8192) {
			if slices.Max(page) > 0 {
				used++
			}
		}
		pages = append(pages, used)
	}
	if pages[0] != pages[1] || pages[0] == 0 {
		safety.LostCommits.Errorf(t, "the nodes have %v pages in %s", pages, file)
	}
}
