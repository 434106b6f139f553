package programs

import (
	"context"
	"net/http"
	"time"

	"pgha/api"
	"pgha/internal/node"
)

const (
	// trialTimeout bounds a trial of PostgreSQL's configuration, and grows by trialOfOne with
	// each parameter: a busy host takes its time to start a program many times.
	trialTimeout = 20 * time.Second
	trialOfOne   = 200 * time.Millisecond
	// trialsAtOnce leaves processors to PostgreSQL.
	trialsAtOnce = 4
)

var (
	// SettingsStateTask tells how far a data node has followed the settings.
	SettingsStateTask = node.Task[node.None, api.SettingsState]{Name: "settings-state", Method: http.MethodGet, Path: "/v1/settings/state", Timeout: trialTimeout + 2*time.Second}
	// TrySettingsTask has its PostgreSQL try some.
	TrySettingsTask = node.Task[SettingsTrial, SettingsVerdict]{Name: "try-settings", Path: "/v1/settings/try", Timeout: trialTimeout + 2*time.Second}

	emptyPooler = node.Task[node.None, node.None]{Name: "empty-pooler", Timeout: emptyFor}
	fillPooler  = node.Task[node.None, node.None]{Name: "fill-pooler", Timeout: fillFor}
)

func (t SettingsTrial) limit() time.Duration {
	return trialTimeout + time.Duration(len(t.Names))*trialOfOne
}

// TrySettings has all data nodes try some, for as long as so many may take.
func TrySettings(ctx context.Context, n *node.Node, t SettingsTrial) map[string]node.Result[SettingsVerdict] {
	task := TrySettingsTask
	task.Timeout = t.limit() + 2*time.Second
	return task.RunOnAll(ctx, n, t)
}

// Serve has a node do what others ask of its programs. A witness is not asked.
func (ps *Programs) Serve(n *node.Node) {
	SettingsStateTask.Register(n, func(ctx context.Context, _ node.None) (api.SettingsState, error) { return ps.SettingsState(ctx), nil })
	TrySettingsTask.Register(n, func(ctx context.Context, t SettingsTrial) (SettingsVerdict, error) {
		return ps.trySettings(ctx, t), nil
	})
	emptyPooler.Register(n, ps.emptyPoolerHere)
	fillPooler.Register(n, ps.fillPoolerHere)
	cancelTask.Register(n, ps.cancelHere)
	CheckDirectPortTask.Register(n, ps.checkDirectPort)
}
