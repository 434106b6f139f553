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
	// Interval says that elements are ranges rather than single values.
	Interval bool
	// Timeout is after how long the kernel takes elements out by itself; 0 is never.
	Timeout time.Duration
	// Size is how many elements the kernel itself puts in at most; 0 says that it
	// puts in none.
	Size uint32
	// Elements are the elements in nft's notation, sorted and disjoint, as they are
	// when the table is written.
	Elements []string

	keyType nftables.SetDatatype
	encoded []nftables.SetElement
	// until holds when the kernel takes an element out, by its key. It is known
	// only of sets that a Firewall has written.
	until map[string]time.Time
}

// kernel gives the set as the kernel is told of it, without elements.
func (s Set) kernel() *nftables.Set {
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
		fmt.Fprintf(b, "\t\tsize %d\n\t\tflags dynamic,timeout\n\t\ttimeout %s\n", s.Size, duration(s.Timeout))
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
				elements[i] = e + " timeout " + duration(s.Timeout)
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

// hostSet is a set of the single addresses of one family.
func hostSet(name string, v6 bool, addrs []netip.Addr) Set {
	s := newSet(name, addrType(v6))
	for _, r := range hosts(addrs, v6) {
		s.Elements = append(s.Elements, r.String())
		s.encoded = append(s.encoded, nftables.SetElement{Key: r.first.AsSlice()})
	}
	return s
}

// networkSet is a set of the networks of one family.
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

// sourceSet is a set of senders that the kernel itself keeps.
func sourceSet(name string, v6 bool) Set {
	s := newSet(name, addrType(v6))
	s.Size, s.Timeout = joinSources, joinForget
	return s
}

// timed gives every element of s the timeout.
func timed(s Set, timeout time.Duration) Set {
	s.Timeout = timeout
	for i := range s.encoded {
		s.encoded[i].Timeout = timeout
	}
	return s
}

// pickUpSet holds TCP for as long as connections are picked up.
func pickUpSet() Set {
	s := newSet("pick_up", nftables.TypeInetProto)
	s.Elements = []string{"tcp"}
	s.encoded = []nftables.SetElement{{Key: []byte{unix.IPPROTO_TCP}}}
	return timed(s, pickUpFor)
}

// messageSet is a set of types of ICMP messages, given by nft's names for them.
func messageSet(name string, keyType nftables.SetDatatype, types []message) Set {
	s := newSet(name, keyType)
	for _, m := range types {
		s.Elements = append(s.Elements, m.name)
		s.encoded = append(s.encoded, nftables.SetElement{Key: []byte{m.number}})
	}
	return s
}

type message struct {
	name   string
	number byte
}

// needed4 and needed6 are the messages without which IP does not work: errors,
// the path's MTU among them, and with IPv6 who the neighbours and routers are.
var (
	needed4 = []message{{"destination-unreachable", 3}, {"time-exceeded", 11}, {"parameter-problem", 12}}
	needed6 = []message{
		{"destination-unreachable", 1}, {"packet-too-big", 2}, {"time-exceeded", 3}, {"parameter-problem", 4},
		{"mld-listener-query", 130}, {"nd-router-advert", 134}, {"nd-neighbor-solicit", 135}, {"nd-neighbor-advert", 136},
	}
)
