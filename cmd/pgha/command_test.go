package main

import (
	"strings"
	"testing"

	"github.com/urfave/cli/v2"
)

func TestUndocumentedArgumentsAreRefused(t *testing.T) {
	for _, tc := range []struct {
		command cli.Command
		want    bool
	}{
		{cli.Command{Name: "plain"}, false},
		{cli.Command{Name: "documented", ArgsUsage: "NAME"}, true},
		{cli.Command{Name: "hidden", Hidden: true}, true},
	} {
		ran := false
		tc.command.Action = func(*cli.Context) error { ran = true; return nil }
		setUsageErrorHandlers(&tc.command)
		app := cli.App{Name: "pgha", Commands: []*cli.Command{&tc.command}}
		if err := app.Run([]string{"pgha", tc.command.Name, "extra"}); ran != tc.want || (err == nil) != tc.want {
			t.Errorf("%s: ran %v, error %v", tc.command.Name, ran, err)
		}
	}
}

func TestCommandsUseTheAppWriter(t *testing.T) {
	for _, args := range []string{"version", "version --json", "help topics", "completion bash", "monitoring rules"} {
		var out strings.Builder
		app := newApp()
		app.Writer = &out
		if err := app.Run(strings.Fields("pgha " + args)); err != nil || out.Len() == 0 {
			t.Errorf("pgha %s: %d bytes, error %v", args, out.Len(), err)
		}
	}
}
