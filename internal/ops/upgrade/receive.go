package upgrade

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"time"

	"github.com/google/uuid"

	"pgha/api"
	"pgha/internal/base/fsx"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/ops"
)

// What a node does with a program that comes to it: it takes it in, tries what can
// be tried, and gives way to it.

// trialRequest asks a node to run a program that it has.
type trialRequest struct {
	SHA256 string `json:"sha256"`
	Actor  string `json:"actor"`
}

// checkProgram tries what can be tried of a program that was brought here.
func (n *Upgrades) checkProgram(ctx context.Context, sum string) programState {
	path := candidate(n.image.Installed)
	if have, err := fileSum(path); err != nil || have != sum {
		return programState{}
	}
	info, _, err := Inspect(ctx, path)
	if err == nil {
		_, err = askProgram(ctx, path, "run", "--check")
	}
	if err != nil {
		return programState{There: true, Refused: err.Error()}
	}
	return programState{There: true, Version: info.Version}
}

// prepareTrial makes all ready for this daemon to give way to a program that was
// brought here. try has to follow once whoever asked has the answer.
func (n *Upgrades) prepareTrial(ctx context.Context, sum, actor string) (_ *trial, err error) {
	conflict := func(format string, args ...any) (*trial, error) {
		return nil, &cluster.Error{Code: cluster.CodeConflict, Message: fmt.Sprintf(format, args...)}
	}
	if !n.changing.TryLock() {
		return conflict("%s is about to change its program already", n.Config.Name)
	}
	defer func() {
		if err != nil { // else nothing is to begin any more
			n.changing.Unlock()
		}
	}()
	if t := n.image.onTrial(); t != nil {
		return conflict("%s has %s on trial: wait until that is over", n.Config.Name, t.Version)
	}
	if n.host.Holds.StartsBlocked() {
		return conflict("%s is being stopped", n.Config.Name)
	}
	st := n.checkProgram(ctx, sum)
	switch {
	case st.Refused != "":
		return conflict("%s", st.Refused)
	case !st.There:
		return conflict("the program is not on %s any more: run the command again", n.Config.Name)
	}
	if err := keepInstalled(n.image.Installed); err != nil {
		return nil, err
	}
	id, err := uuid.NewRandom()
	if err != nil {
		return nil, fmt.Errorf("make id of trial: %w", err)
	}
	t := trial{
		ID: id.String(), Version: st.Version, From: api.Version, Actor: actor, Installed: n.image.Installed,
		PID: os.Getpid(), Started: time.Now().UTC(), Before: n.health(),
	}
	if err := fsx.WriteJSON(n.Paths.Trial(), t, 0o600); err != nil {
		return nil, err
	}
	if err := n.host.PromiseRestart(); err != nil { // last: it is not taken back
		return nil, errors.Join(err, forget(n.Paths))
	}
	n.Event(api.EventUpgrade, n.Config.Name, actor, "pgha %s is on trial", t.Version)
	return &t, nil
}

// try ends this daemon for the program that a trial was prepared for. It returns at once.
func (n *Upgrades) try(t *trial) {
	n.host.GiveWay(&Reexec{Path: candidate(t.Installed), hand: handed{Installed: t.Installed, Trial: t.ID}})
}

// runAnew is the operation that has this daemon give way to the program that it
// runs.
func (n *Upgrades) runAnew(_ context.Context, _ *node.Node, o *ops.Run, _ node.None) (node.None, error) {
	conflict := func(text string) (node.None, error) {
		return node.None{}, &cluster.Error{Code: cluster.CodeConflict, Message: n.Config.Name + text}
	}
	if !n.changing.TryLock() {
		return conflict(" is about to change its program already")
	}
	if n.image.onTrial() != nil {
		n.changing.Unlock()
		return conflict(" has a new version on trial: wait until that is over")
	}
	if err := n.host.PromiseRestart(); err != nil {
		n.changing.Unlock()
		return node.None{}, err
	}
	o.Report("%s: pgha alone starts again", n.Config.Name)
	o.AfterReply(n.StartAnew)
	return struct{}{}, nil
}

// StartAnew has this daemon run its own program once more, as its configuration has changed. It
// returns at once.
func (n *Upgrades) StartAnew() {
	n.host.GiveWay(&Reexec{Path: ownImage, hand: handed{Installed: n.image.Installed}})
}

// programHandler takes a program in. Its sender waits for the answer, so that it
// may take as long as the network needs.
func (n *Upgrades) programHandler(w http.ResponseWriter, r *http.Request) {
	control := http.NewResponseController(w)
	_ = control.SetReadDeadline(time.Now().Add(programTransfer))
	if !n.changing.TryLock() {
		api.Reply(w, nil, &cluster.Error{Code: cluster.CodeConflict, Message: "another program is on its way to " + n.Config.Name})
		return
	}
	defer n.changing.Unlock()
	if n.image.onTrial() != nil {
		api.Reply(w, nil, &cluster.Error{Code: cluster.CodeConflict, Message: n.Config.Name + " has a new version on trial: wait until that is over"})
		return
	}
	api.Reply(w, struct{}{}, receive(n.image.Installed, r.URL.Query().Get("sha256"), r.Body))
}

func (n *Upgrades) programCheckHandler(w http.ResponseWriter, r *http.Request) {
	var req programCheck
	if err := api.Read(w, r, &req); err != nil {
		api.Reply(w, nil, err)
		return
	}
	// The answer takes longer than a request may to arrive.
	_ = http.NewResponseController(w).SetReadDeadline(time.Time{})
	api.Reply(w, n.checkProgram(r.Context(), req.SHA256), nil)
}

func (n *Upgrades) programTrialHandler(w http.ResponseWriter, r *http.Request) {
	var req trialRequest
	if err := api.Read(w, r, &req); err != nil {
		api.Reply(w, nil, err)
		return
	}
	_ = http.NewResponseController(w).SetReadDeadline(time.Time{})
	t, err := n.prepareTrial(r.Context(), req.SHA256, api.Clip(req.Actor))
	api.Reply(w, t.Report(), err)
	if err == nil {
		_ = http.NewResponseController(w).Flush()
		n.try(t)
	}
}
