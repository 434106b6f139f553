package kernel

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/google/nftables"
	"github.com/google/nftables/binaryutil"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"

	"pgha/internal/gate"
)

// contactTable is the second condition of an owner's gate: an answer of another
// member. It is there only while somebody needs it, and like every other table it can
// only take away. It has two writers: the heart says until when an answer lasts
// ([Kernel.Touch]), the daemon whether one is needed.
var contactTable = &nftables.Table{Name: "pgha_contact", Family: nftables.TableFamilyINet}

const (
	setNeeded  = "needed"  // the port, while an owner's gate needs contact
	setContact = "contact" // the port, while there is some
)

// outlasts is for how much longer than the owner's element the port is in the set
// "needed": the gate must never be left open by one of them ending first. That it ends
// at all is for a daemon that is gone.
const outlasts = time.Second

func contactLayout() []chain {
	there := func(offset uint32) [][]expr.Any {
		return [][]expr.Any{
			rule(inSet(offset, setContact), &expr.Verdict{Kind: expr.VerdictJump, Chain: chainGuard}),
			rule(inSet(offset, setNeeded), &expr.Verdict{Kind: expr.VerdictDrop}),
		}
	}
	return []chain{
		{chainGuard, nil, [][]expr.Any{guard(0)}},
		{chainInput, nftables.ChainHookInput, there(offsetDest)},
		{chainOutput, nftables.ChainHookOutput, there(offsetSource)},
	}
}

func contactSet(name string) *nftables.Set {
	return &nftables.Set{Table: contactTable, Name: name, KeyType: nftables.TypeInetService, HasTimeout: true}
}

func (l *link) deleteContact() {
	l.nft.AddTable(contactTable)
	l.nft.DelTable(contactTable)
}

// writeContact replaces the table, without contact. needed is for how long some is
// needed.
func (l *link) writeContact(port uint16, needed time.Duration) error {
	l.deleteContact()
	l.nft.AddTable(contactTable)
	return l.fillContact(port, needed)
}

// makeContact makes the table, which needs nothing, and fails where there is one: that
// may ask for contact by now.
func (l *link) makeContact(port uint16) error {
	l.nft.CreateTable(contactTable)
	return l.fillContact(port, 0)
}

func (l *link) fillContact(port uint16, needed time.Duration) error {
	for _, name := range []string{setContact, setNeeded} {
		var elements []nftables.SetElement
		if name == setNeeded && needed > 0 {
			elements = portElement(port, needed)
		}
		if err := l.nft.AddSet(contactSet(name), elements); err != nil {
			return err
		}
	}
	l.addChains(contactTable, contactLayout())
	return l.nft.Flush()
}

// contactState is what the table says.
type contactState struct {
	needs bool
	left  time.Duration // of the contact
}

// contact reads the table. diff tells what is wrong with it, "" if nothing is.
func (l *link) contact(port uint16) (s contactState, diff string, err error) {
	saw, err := l.look(contactTable)
	switch {
	case err != nil:
		return s, "", fmt.Errorf("read table: %w", err)
	case saw.table == nil:
		return s, "the table is not there", nil
	case saw.table.Flags&nftables.TableFlagDormant != 0:
		return s, "the table is dormant", nil
	}
	wall, diff := judgeChains(saw, contactLayout())
	if diff != "" {
		return s, diff, nil
	}
	if len(saw.sets) != 2 {
		return s, fmt.Sprintf("%d sets instead of 2", len(saw.sets)), nil
	}
	for _, set := range saw.sets {
		if !slices.Contains([]string{setContact, setNeeded}, set.Name) || set.KeyType.Name != nftables.TypeInetService.Name || !set.HasTimeout || set.Timeout != 0 || set.Interval || set.IsMap {
			return s, "set " + set.Name + " is another", nil
		}
		for _, e := range saw.elements[set.Name] {
			switch {
			case !bytes.Equal(e.Key, binaryutil.BigEndian.PutUint16(port)) || e.Timeout == 0:
				return s, "set " + set.Name + " has another port, or one for ever", nil
			case set.Name == setNeeded:
				s.needs = true
			default:
				s.left = max(0, min(e.Expires, time.Duration(wall-saw.wall)))
			}
		}
	}
	return s, "", nil
}

// OpenWithContact is Open for an owner, while another member holds the gate open too:
// see [Kernel.Touch]. It proves each time that the kernel asks for that.
func (k *Kernel) OpenWithContact(ctx context.Context, until gate.Instant) error {
	return k.open(ctx, Owner, until, true)
}

// needContact has the kernel ask for contact for longer than until, and proves it.
func (k *Kernel) needContact(l *link, until gate.Instant) error {
	k.free = false
	needed := max(until.Sub(k.clock.Now()), 0).Truncate(time.Millisecond) + outlasts
	l.nft.FlushSet(contactSet(setNeeded))
	if err := l.nft.SetAddElements(contactSet(setNeeded), portElement(k.port, needed)); err != nil {
		return err
	}
	flushErr := l.nft.Flush()
	s, diff, err := l.contact(k.port)
	switch {
	case err != nil:
		return errors.Join(flushErr, err)
	case diff == "" && s.needs:
		return nil
	}
	if err := l.writeContact(k.port, needed); err != nil {
		return fmt.Errorf("write table of contact: %w", err)
	}
	k.log.Info("the kernel asks for contact", "port", k.port, "because", diff)
	if s, diff, err = l.contact(k.port); err == nil && (diff != "" || !s.needs) {
		err = fmt.Errorf("the kernel does not hold what was written: %s", diff)
	}
	return err
}

// dropContact has the kernel ask for no contact.
func (k *Kernel) dropContact(l *link) error {
	if k.free {
		return nil
	}
	l.deleteContact()
	if err := l.nft.Flush(); err != nil {
		return fmt.Errorf("remove table of contact: %w", err)
	}
	k.free = true
	return nil
}

// Touch says that another member holds the gate open until the moment given, and no
// longer. Both clocks must allow a packet, as in Open.
func (k *Kernel) Touch(ctx context.Context, until gate.Instant) error {
	err := k.transaction(ctx, func(l *link) error {
		err := k.touch(l, until)
		if !errors.Is(err, unix.ENOENT) {
			return err
		}
		if err := l.makeContact(k.port); err != nil && !errors.Is(err, unix.EEXIST) {
			return err
		}
		return k.touch(l, until)
	})
	if err != nil {
		return fmt.Errorf("hold gate open: %w", err)
	}
	return nil
}

func (k *Kernel) touch(l *link, until gate.Instant) error {
	l.nft.FlushSet(contactSet(setContact))
	l.setGuardIn(contactTable, until.Wall)
	left := until.Sub(k.clock.Now()).Truncate(time.Millisecond)
	if left < MinRemaining {
		l.setGuardIn(contactTable, 0)
		return errors.Join(ErrLate, l.nft.Flush())
	}
	if err := l.nft.SetAddElements(contactSet(setContact), portElement(k.port, left)); err != nil {
		return err
	}
	k.beforeSend()
	return l.nft.Flush()
}
