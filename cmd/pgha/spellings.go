package main

import (
	"context"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"pgha/internal/model/config"
)

// commandsThatNameANewNode have a flag --name for a node.
var commandsThatNameANewNode = []string{"init", "join", "token create"}

// respellArgs replaces, in place, a host's name with that of its node, and a time in days with one that the flag parser knows. The
// command is named by path. Each flag in flags is followed by its value, or contains it after "=".
func respellArgs(command *cli.Command, path []string, flags, positional []string) {
	name := strings.Join(slices.DeleteFunc(slices.Clone(path), func(word string) bool { return strings.HasPrefix(word, "-") }), " ")
	for i := 0; i < len(flags); i++ {
		if flag, value, isJoined := strings.Cut(flags[i], "="); isJoined {
			flags[i] = flag + "=" + respellValue(command, name, flag, value)
		} else if takesValue(command, flag) {
			i++
			flags[i] = respellValue(command, name, flag, flags[i])
		}
	}
	if strings.Contains(command.ArgsUsage, "NODE") || name == "member replace" {
		for i, text := range positional {
			positional[i] = config.NodeNameOf(text)
		}
	}
}

func respellValue(command *cli.Command, commandName, flag, value string) string {
	flag = strings.TrimLeft(flag, "-")
	if flag == "node" || flag == "name" && slices.Contains(commandsThatNameANewNode, commandName) {
		names := strings.Split(value, ",")
		for i, text := range names {
			names[i] = config.NodeNameOf(text)
		}
		return strings.Join(names, ",")
	}
	isDuration := slices.ContainsFunc(command.Flags, func(f cli.Flag) bool {
		_, ok := f.(*cli.DurationFlag)
		return ok && slices.Contains(f.Names(), flag)
	})
	if d, err := parseDaysOrDuration(value); isDuration && err == nil && strings.HasSuffix(value, "d") {
		return d.String()
	}
	return value
}

// nameToRemove returns the node that text stands for in member remove. While there are orphaned entries, a name counts as typed: one
// of them may be called db-1 beside the node db_1.
func nameToRemove(ctx context.Context, text string) string {
	name := config.NodeNameOf(text)
	if name == text {
		return text
	}
	if list, err := localClient().MemberList(ctx); err != nil || len(list.Ghosts) > 0 {
		return text
	}
	return name
}
