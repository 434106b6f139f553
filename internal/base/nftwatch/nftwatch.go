// Package nftwatch watches one nf_tables table for changes.
//
// The monitor of google/nftables decodes every message of every table and stops at unknown content. This package reads only the
// table name.
package nftwatch

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"syscall"

	"github.com/google/nftables"
	"github.com/mdlayher/netlink"
	"golang.org/x/sys/unix"
)

// headerLen is the size of struct nfgenmsg (family, version, resource ID), which starts every nf_tables message.
const headerLen = 4

// Watch calls onChange once after subscribing, so that no earlier change is missed, and then after each change to the table or
// its contents, in the calling goroutine. Calls may be spurious; an error stops Watch. ignore, if not nil, filters changes by the
// netlink address of their sender.
//
// Watch returns nil when ctx is done and an error otherwise. netns is the file descriptor of a network namespace, or 0 for the
// process's own.
func Watch(ctx context.Context, netns int, table *nftables.Table, ignore func(address uint32) bool, onChange func() error) error {
	conn, err := netlink.Dial(unix.NETLINK_NETFILTER, &netlink.Config{NetNS: netns})
	if err != nil {
		return fmt.Errorf("connect to nf_tables: %w", Explain(err))
	}
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	defer func() { _ = conn.Close() }() // closing twice is harmless
	if err := conn.JoinGroup(unix.NFNLGRP_NFTABLES); err != nil {
		return fmt.Errorf("subscribe to nf_tables: %w", Explain(err))
	}
	raw, err := conn.SyscallConn()
	if err != nil {
		return fmt.Errorf("subscribe to nf_tables: %w", err)
	}
	buf := make([]byte, bufferSize)
	for changed := true; ctx.Err() == nil; {
		if changed {
			if err := onChange(); err != nil && ctx.Err() == nil {
				return err
			}
			changed = false
		}
		msgs, err := receive(raw, buf)
		switch {
		case ctx.Err() != nil:
		case errors.Is(err, unix.ENOBUFS):
			changed = true // messages were lost: some may be about our table
		case err != nil:
			return fmt.Errorf("receive changes: %w", err)
		}
		for _, m := range msgs {
			changed = changed || affectsTable(m, table) && (ignore == nil || !ignore(m.Header.Pid))
		}
	}
	return nil
}

// bufferSize fits one batch from the kernel.
const bufferSize = 64 << 10

// receive waits for the next messages, which alias buf. ENOBUFS means that some were lost. It avoids [netlink.Conn.Receive],
// which starts two goroutines and allocates a page per call, because the gate changes several times a second.
func receive(raw syscall.RawConn, buf []byte) ([]syscall.NetlinkMessage, error) {
	var n, flags int
	var err error
	closed := raw.Read(func(fd uintptr) bool {
		for err = unix.EINTR; errors.Is(err, unix.EINTR); {
			n, _, flags, _, err = unix.Recvmsg(int(fd), buf, nil, unix.MSG_DONTWAIT)
		}
		return !errors.Is(err, unix.EAGAIN)
	})
	switch {
	case closed != nil:
		return nil, closed
	case err != nil:
		return nil, err
	case flags&unix.MSG_TRUNC != 0:
		return nil, unix.ENOBUFS
	}
	return syscall.ParseNetlinkMessage(buf[:min((n+3)&^3, len(buf))]) // messages are padded to 4 bytes
}

func affectsTable(m syscall.NetlinkMessage, table *nftables.Table) bool {
	if m.Header.Type>>8 != unix.NFNL_SUBSYS_NFTABLES || len(m.Data) < headerLen || m.Data[0] != byte(table.Family) {
		return false
	}
	ad, err := netlink.NewAttributeDecoder(m.Data[headerLen:])
	if err != nil {
		return true // unreadable, and a spurious check is cheap
	}
	// The first attribute type of every kind of object is its table's name.
	for ad.Next() {
		if ad.Type() == unix.NFTA_TABLE_NAME {
			return strings.TrimRight(ad.String(), "\x00") == table.Name
		}
	}
	return ad.Err() != nil
}

// Explain adds a hint to nf_tables errors that an operator can fix.
func Explain(err error) error {
	switch {
	case errors.Is(err, unix.EPERM):
		return fmt.Errorf("%w: run as root or with CAP_NET_ADMIN", err)
	case errors.Is(err, unix.EPROTONOSUPPORT), errors.Is(err, unix.EAFNOSUPPORT):
		return fmt.Errorf("%w: this kernel has no nf_tables", err)
	}
	return err
}
