package firewall

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/google/nftables"
	"github.com/google/nftables/binaryutil"
	"golang.org/x/sys/unix"
)

// Set is a named set of ports, of protocols, of message types, or of addresses of
// one family.
type Set struct {
	// Name is the set's name in the table.
	Name string
	// Type is nft's name for the type of the elements.
	Type string
	// Interval is set if the elements are ranges rather than single values.
	Interval bool
	// Timeout is the time after which the kernel expires an element; 0 means never.
	Timeout time.Duration
	// Size is the capacity of a set that the kernel populates; 0 means a static set.
	Size uint32
	// Elements are the initial elements in nft notation, sorted and disjoint.
	Elements []string

	keyType nftables.SetDatatype
	encoded []nftables.SetElement
	// expiry maps element keys to expiry times. It is known only for sets that a Firewall has written.
	expiry map[string]time.Time
}

// toNftables returns the set's definition without elements.
func (s Set) toNftables() *nftables.Set {
	set := &nftables.Set{
		Table: table, Name: s.Name, KeyType: s.keyType, Interval: s.Interval,
		HasTimeout: s.Timeout != 0, Dynamic: s.Size != 0, Size: s.Size,
	}
	if s.Size != 0 {
		set.Timeout = s.Timeout
	}
	return set
}

func (s Set) write(b *strings.Builder) {
	fmt.Fprintf(b, "\tset %s {\n\t\ttype %s\n", s.Name, s.Type)
	switch {
	case s.Size != 0:
		fmt.Fprintf(b, "\t\tsize %d\n\t\tflags dynamic,timeout\n\t\ttimeout %s\n", s.Size, formatDuration(s.Timeout))
	case s.Timeout != 0:
		b.WriteString("\t\tflags timeout\n")
	case s.Interval:
		b.WriteString("\t\tflags interval\n")
	}
	if len(s.Elements) > 0 {
		elements := s.Elements
		if s.Timeout != 0 {
			elements = make([]string, len(s.Elements))
			for i, e := range s.Elements {
				elements[i] = e + " timeout " + formatDuration(s.Timeout)
			}
		}
		fmt.Fprintf(b, "\t\telements = { %s }\n", strings.Join(elements, ", "))
	}
	b.WriteString("\t}\n")
}

func newSet(name string, keyType nftables.SetDatatype) Set {
	return Set{Name: name, Type: keyType.Name, keyType: keyType}
}

func portSet(name string, ports []uint16) Set {
	s := newSet(name, nftables.TypeInetService)
	ports = slices.Clone(ports)
	slices.Sort(ports)
	for _, p := range slices.Compact(ports) {
		s.Elements = append(s.Elements, fmt.Sprint(p))
		s.encoded = append(s.encoded, nftables.SetElement{Key: binaryutil.BigEndian.PutUint16(p)})
	}
	return s
}

func addrType(v6 bool) nftables.SetDatatype {
	if v6 {
		return nftables.TypeIP6Addr
	}
	return nftables.TypeIPAddr
}

// hostSet returns a set of the addresses of one family.
func hostSet(name string, v6 bool, addrs []netip.Addr) Set {
	s := newSet(name, addrType(v6))
	for _, r := range hostRanges(addrs, v6) {
		s.Elements = append(s.Elements, r.String())
		s.encoded = append(s.encoded, nftables.SetElement{Key: r.first.AsSlice()})
	}
	return s
}

// networkSet returns a set of the networks of one family.
func networkSet(name string, v6 bool, networks []netip.Prefix) Set {
	s := newSet(name, addrType(v6))
	s.Interval = true
	for _, r := range aggregate(networks, v6) {
		s.Elements = append(s.Elements, r.String())
		s.encoded = append(s.encoded, nftables.SetElement{Key: r.first.AsSlice()})
		// A range up to the last address of the family has no end element: there
		// is no address after it to mark the end.
		if end := r.last.Next(); end.IsValid() {
			s.encoded = append(s.encoded, nftables.SetElement{Key: end.AsSlice(), IntervalEnd: true})
		}
	}
	return s
}

// joinSourceSet returns a dynamic set in which the kernel tracks sources.
func joinSourceSet(name string, v6 bool) Set {
	s := newSet(name, addrType(v6))
	s.Size, s.Timeout = maxJoinSources, joinSourceTTL
	return s
}

// withTimeout sets the timeout on s and all its elements.
func withTimeout(s Set, timeout time.Duration) Set {
	s.Timeout = timeout
	for i := range s.encoded {
		s.encoded[i].Timeout = timeout
	}
	return s
}

// conntrackPickupSet returns a set that contains TCP for conntrackPickupTTL.
func conntrackPickupSet() Set {
	s := newSet("pick_up", nftables.TypeInetProto)
	s.Elements = []string{"tcp"}
	s.encoded = []nftables.SetElement{{Key: []byte{unix.IPPROTO_TCP}}}
	return withTimeout(s, conntrackPickupTTL)
}

func icmpTypeSet(name string, keyType nftables.SetDatatype, types []icmpType) Set {
	s := newSet(name, keyType)
	for _, m := range types {
		s.Elements = append(s.Elements, m.name)
		s.encoded = append(s.encoded, nftables.SetElement{Key: []byte{m.number}})
	}
	return s
}

type icmpType struct {
	name   string
	number byte
}

// essentialICMPv4 and essentialICMPv6 are the messages that IP needs to work: errors, including path MTU discovery, and IPv6
// neighbor and router discovery.
var (
	essentialICMPv4 = []icmpType{{"destination-unreachable", 3}, {"time-exceeded", 11}, {"parameter-problem", 12}}
	essentialICMPv6 = []icmpType{
		{"destination-unreachable", 1}, {"packet-too-big", 2}, {"time-exceeded", 3}, {"parameter-problem", 4},
		{"mld-listener-query", 130}, {"nd-router-advert", 134}, {"nd-neighbor-solicit", 135}, {"nd-neighbor-advert", 136},
	}
)
