package install

import (
	"errors"
	"fmt"
	"syscall"

	"pgha/internal/base/host"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/model/pki"
	"pgha/internal/pg/patroni"
	"pgha/supervisor"
)

// Owners are the operating system users of the managed processes.
type Owners struct {
	Postgres, HAProxy *supervisor.User
}

// LookupOwners finds the users that a node's packages created. A witness needs none.
func LookupOwners(role cluster.NodeRole) (Owners, error) {
	var o Owners
	if role != cluster.RoleData {
		return o, nil
	}
	var errs [2]error
	o.Postgres, errs[0] = postgresUser()
	o.HAProxy, errs[1] = lookupUser("haproxy", host.LocalCredential)
	return o, errors.Join(errs[:]...)
}

func postgresUser() (*supervisor.User, error) { return lookupUser(patroni.OSUser, host.Credential) }

func lookupUser(name string, lookup func(string) (syscall.Credential, error)) (*supervisor.User, error) {
	c, err := lookup(name)
	if err != nil {
		return nil, fmt.Errorf("look up user %s (its package creates it): %w", name, err)
	}
	return &supervisor.User{UID: c.Uid, GID: c.Gid, Groups: c.Groups}, nil
}

// PKIDir returns the directory of certificates and keys, with the owner for each role.
func PKIDir(p config.Paths, o Owners) pki.Dir {
	d := pki.Dir{Path: p.PKI(), Owners: map[pki.Role]pki.Owner{}}
	if o.Postgres != nil {
		owner := pki.Owner{UID: int(o.Postgres.UID), GID: int(o.Postgres.GID)}
		d.Owners[pki.RolePostgres], d.Owners[pki.RolePatroni] = owner, owner
		d.Owners[pki.RoleHAProxy] = pki.Owner{UID: int(o.HAProxy.UID), GID: int(o.HAProxy.GID)}
	}
	return d
}
