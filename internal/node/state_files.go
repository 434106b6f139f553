package node

import (
	"errors"
	"fmt"
	"io/fs"

	"pgha/api"
	"pgha/internal/base/fsx"
	"pgha/internal/model/config"
)

// UpdateState applies change to the state file, preserving other writers' changes. It does not update [Node.State].
func (n *Node) UpdateState(change func(*config.State)) error {
	n.stateMu.Lock()
	defer n.stateMu.Unlock()
	var s config.State
	if err := fsx.ReadJSON(n.Paths.State(), &s); err != nil {
		return fmt.Errorf("read node state: %w", err)
	}
	change(&s)
	return s.Save(n.Paths)
}

// LoadMemberCache restores the members, settings and credentials that the previous daemon last saw.
func (n *Node) LoadMemberCache() {
	var c config.ClusterCache
	if err := fsx.ReadJSON(n.Paths.Roster(), &c); err != nil {
		if !errors.Is(err, fs.ErrNotExist) {
			n.Problem(api.CodeMemberCache, err)
		}
		return
	}
	n.SetWorld(World{Members: c.Members, Settings: c.Settings, Credentials: c.Credentials, Former: c.Former})
	n.SetTrust(c.Trust)
}

// SaveMemberCache persists the state that the next daemon needs before it can query etcd.
func (n *Node) SaveMemberCache(w World) error {
	var old config.ClusterCache
	next := config.ClusterCache{Members: w.Members, Settings: w.Settings, Credentials: w.Credentials, Former: w.Former, Trust: n.Trust()}
	err := fsx.ReadJSON(n.Paths.Roster(), &old)
	if err != nil || !fsx.SameJSON(old, next) {
		err = fsx.WriteJSON(n.Paths.Roster(), next, 0o600)
	}
	if err == nil {
		n.Problem(api.CodeMemberCache, nil) // a corrupt cache has been replaced
	}
	return err
}
