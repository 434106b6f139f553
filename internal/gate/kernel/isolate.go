package kernel

import (
	"fmt"
	"time"

	"github.com/google/nftables"
	"github.com/google/nftables/binaryutil"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"
)

var isolationTable = &nftables.Table{Name: "pgha_drill", Family: nftables.TableFamilyINet}

// Isolate drops this host's TCP and UDP packets to and from ports, except on loopback. The kernel ends the isolation after d, so
// no process has to survive. The table then has no effect.
func Isolate(ports []uint16, d time.Duration) error {
	if d < time.Second { // a timeout of 0 never expires
		return fmt.Errorf("isolate the host: %s is less than a second", d)
	}
	conn := replaceIsolation()
	conn.nft.AddTable(isolationTable)
	set := &nftables.Set{Table: isolationTable, Name: "ports", KeyType: nftables.TypeInetService, HasTimeout: true}
	var elements []nftables.SetElement
	for _, port := range ports {
		elements = append(elements, portElement(port, d)...)
	}
	if err := conn.nft.AddSet(set, elements); err != nil {
		return fmt.Errorf("isolate the host: %w", err)
	}
	conn.addChains(isolationTable, []chain{
		{chainInput, nftables.ChainHookInput, isolationRules(expr.MetaKeyIIF, set.Name)},
		{chainOutput, nftables.ChainHookOutput, isolationRules(expr.MetaKeyOIF, set.Name)},
	})
	if err := conn.nft.Flush(); err != nil {
		return fmt.Errorf("isolate the host: %w", err)
	}
	return nil
}

// RemoveIsolation deletes the table of [Isolate], if it exists.
func RemoveIsolation() error { return replaceIsolation().nft.Flush() }

// replaceIsolation starts a batch that deletes the table.
func replaceIsolation() *nftConn {
	nft := &nftables.Conn{}
	nft.AddTable(isolationTable)
	nft.DelTable(isolationTable)
	return &nftConn{nft: nft}
}

func isolationRules(device expr.MetaKey, set string) (rules [][]expr.Any) {
	const loopbackIndex = 1
	for _, protocol := range []byte{unix.IPPROTO_TCP, unix.IPPROTO_UDP} {
		for _, offset := range []uint32{offsetSource, offsetDest} {
			rules = append(rules, []expr.Any{
				&expr.Meta{Key: device, Register: 1},
				&expr.Cmp{Op: expr.CmpOpNeq, Register: 1, Data: binaryutil.NativeEndian.PutUint32(loopbackIndex)},
				&expr.Meta{Key: expr.MetaKeyL4PROTO, Register: 1},
				&expr.Cmp{Op: expr.CmpOpEq, Register: 1, Data: []byte{protocol}},
				&expr.Payload{DestRegister: 1, Base: expr.PayloadBaseTransportHeader, Offset: offset, Len: 2},
				&expr.Lookup{SourceRegister: 1, SetName: set},
				&expr.Verdict{Kind: expr.VerdictDrop},
			})
		}
	}
	return rules
}
