package main

import (
	"slices"
	"strings"

	"github.com/urfave/cli/v2"
)

// reorderArgs moves a command's flags before its arguments, because urfave/cli parses no flags after the first argument. Words
// after "--" remain arguments. It also applies [respellArgs].
func reorderArgs(app *cli.App, args []string) []string {
	if slices.Contains(args, "--generate-bash-completion") { // with "--", urfave/cli would run the command instead of completing it
		return slices.DeleteFunc(slices.Clone(args), func(a string) bool { return a == "--" })
	}
	var command *cli.Command
	i := 1
	for commands := app.Commands; i < len(args); i++ {
		if args[i] == "--"+verboseFlag.Name { // valid before the command's name too
			continue
		}
		k := slices.IndexFunc(commands, func(c *cli.Command) bool { return c.HasName(args[i]) })
		if k < 0 {
			break
		}
		command = commands[k]
		commands = command.Subcommands
	}
	if command == nil || command.SkipFlagParsing {
		return args
	}
	var flags, positional []string
	for remaining := args[i:]; len(remaining) > 0; remaining = remaining[1:] {
		a := remaining[0]
		if a == "--" {
			positional = append(positional, remaining[1:]...)
			break
		}
		if a == "--help" || a == "-h" { // urfave/cli would treat an argument as a help topic
			return append(slices.Clone(args[:i]), "--help")
		}
		if len(a) < 2 || a[0] != '-' {
			positional = append(positional, a)
			continue
		}
		flags = append(flags, a)
		if takesValue(command, a) {
			if len(remaining) == 1 { // the library reports the missing value only if no argument follows
				return slices.Concat(args[:i], flags)
			}
			remaining = remaining[1:]
			flags = append(flags, remaining[0])
		}
	}
	respellArgs(command, args[1:i], flags, positional)
	out := append(slices.Clone(args[:i]), flags...)
	if slices.ContainsFunc(positional, func(a string) bool { return strings.HasPrefix(a, "-") && a != "-" }) {
		out = append(out, "--")
	}
	return append(out, positional...)
}

// takesValue reports whether the flag arg takes the next argument as its value.
func takesValue(c *cli.Command, arg string) bool {
	name := strings.TrimLeft(arg, "-")
	return slices.ContainsFunc(c.Flags, func(f cli.Flag) bool {
		_, isBool := f.(*cli.BoolFlag)
		return !isBool && slices.Contains(f.Names(), name)
	})
}
