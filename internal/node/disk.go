package node

import (
	"errors"
	"fmt"
	"io/fs"

	"pgha/api"
	"pgha/internal/base/fsx"
	"pgha/internal/model/config"
)

// ChangeState changes the state on disk. What others have written to it stays, and
// [Node.State] is as it was.
func (n *Node) ChangeState(change func(*config.State)) error {
	n.stateMu.Lock()
	defer n.stateMu.Unlock()
	var s config.State
	if err := fsx.ReadJSON(n.Paths.State(), &s); err != nil {
		return fmt.Errorf("read node state: %w", err)
	}
	change(&s)
	return s.Save(n.Paths)
}

// LoadRoster has this node know the cluster as an earlier daemon has seen it last.
func (n *Node) LoadRoster() {
	var c config.Roster
	if err := fsx.ReadJSON(n.Paths.Roster(), &c); err != nil {
		if !errors.Is(err, fs.ErrNotExist) {
			n.Problem(api.CodeMemberCache, err)
		}
		return
	}
	n.Remember(World{Members: c.Members, Settings: c.Settings, Credentials: c.Credentials})
}

// SaveRoster keeps what a later daemon has to know before it can ask etcd.
func (n *Node) SaveRoster(w World) error {
	var old config.Roster
	next := config.Roster{Members: w.Members, Settings: w.Settings, Credentials: w.Credentials}
	err := fsx.ReadJSON(n.Paths.Roster(), &old)
	if err != nil || !fsx.SameJSON(old, next) {
		err = fsx.WriteJSON(n.Paths.Roster(), next, 0o600)
	}
	if err == nil {
		n.Problem(api.CodeMemberCache, nil) // one that was damaged is whole again
	}
	return err
}
