package programs

import (
	"context"
	"net/http"
	"time"

	"pgha/api"
	"pgha/internal/node"
)

const (
	// trialTimeout bounds a settings trial. Each parameter adds perParameterTimeout, because starting many processes is slow on a
	// busy host.
	trialTimeout        = 20 * time.Second
	perParameterTimeout = 200 * time.Millisecond
	// maxConcurrentTrials leaves CPUs free for PostgreSQL.
	maxConcurrentTrials = 4
)

var (
	// SettingsStateTask returns a data node's progress in applying the settings.
	SettingsStateTask = node.Task[node.None, api.SettingsState]{Name: "settings-state", Method: http.MethodGet,
		Path: "/v1/settings/state", Timeout: trialTimeout + 2*time.Second}
	// TrySettingsTask dry-runs settings with a data node's PostgreSQL.
	TrySettingsTask = node.Task[SettingsTrial, SettingsTrialResult]{Name: "try-settings",
		Path: "/v1/settings/try", Timeout: trialTimeout + 2*time.Second}

	drainPoolerTask  = node.Task[node.None, node.None]{Name: "empty-pooler", Timeout: drainTimeout}
	resumePoolerTask = node.Task[node.None, node.None]{Name: "fill-pooler", Timeout: resumeTimeout}
)

func (t SettingsTrial) timeout() time.Duration {
	return trialTimeout + time.Duration(len(t.Names))*perParameterTimeout
}

// TrySettings runs t on all data nodes, with a timeout that scales with the number of parameters.
func TrySettings(ctx context.Context, n *node.Node, t SettingsTrial) map[string]node.Result[SettingsTrialResult] {
	t.Settings.Bypass = false // a trial does not need it, and an older node would refuse it
	task := TrySettingsTask
	task.Timeout = t.timeout() + 2*time.Second
	return task.RunOnAll(ctx, n, t)
}

// RegisterTasks registers this package's task handlers on n. None runs on a witness.
func (m *Manager) RegisterTasks(n *node.Node) {
	SettingsStateTask.Register(n, func(ctx context.Context, _ node.None) (api.SettingsState, error) { return m.SettingsState(ctx), nil })
	TrySettingsTask.Register(n, func(ctx context.Context, t SettingsTrial) (SettingsTrialResult, error) {
		return m.trySettings(ctx, t), nil
	})
	drainPoolerTask.Register(n, m.drainLocalPooler)
	resumePoolerTask.Register(n, m.resumeLocalPooler)
	cancelTask.Register(n, m.cancelLocal)
	PoolerVersionTask.Register(n, m.reportPoolerVersion)
	poolerNeedsTask.Register(n, m.reportPoolerNeeds)
	CheckDirectPortTask.Register(n, m.checkDirectPort)
}
