package config

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"pgha/internal/model/cluster"
)

// setting defines a cluster-wide setting other than a PostgreSQL parameter. get and set use string values, of which a list has any number.
type setting struct {
	key, help string
	list      bool
	separator string // between list items on the command line
	get       func(cluster.Settings) []string
	set       func(*cluster.Settings, []string) error
	isRecent  func(value string) bool  // reports whether an older pgha lacks the value; nil if it knows all values
	canonical func(item string) string // returns a list's item as get would, so that any spelling adds or removes it; may be nil
}

// single defines a setting with one value. parse gets "" for the default.
func single[T any](key, help string, field func(*cluster.Settings) *T, parse func(string) (T, error), format func(T) string) setting {
	return setting{
		key: key, help: help,
		get: func(s cluster.Settings) []string { return []string{format(*field(&s))} },
		set: func(s *cluster.Settings, v []string) (err error) {
			*field(s), err = parse(strings.Join(v, " "))
			return err
		},
	}
}

// optional defines a setting that is off by default, which the field's zero value stands for.
func optional[T comparable](key, help string, field func(*cluster.Settings) *T, parse func(string) (T, error)) setting {
	var off T
	return single(key, help, field, func(v string) (T, error) {
		if v == "" || strings.EqualFold(v, "off") {
			return off, nil
		}
		return parse(v)
	}, func(value T) string {
		if value == off {
			return "off"
		}
		return fmt.Sprint(value)
	})
}

// offByDefault defines a switch whose field is true for on.
func offByDefault(key, help string, field func(*cluster.Settings) *bool) setting {
	return single(key, help, field, func(v string) (bool, error) { return parseSwitch(key, cmp.Or(v, "off")) }, formatSwitch)
}

// onByDefault defines a switch whose field is true for off, so that settings stored without the field mean on.
func onByDefault(key, help string, field func(*cluster.Settings) *bool) setting {
	return single(key, help, field, func(v string) (bool, error) {
		on, err := parseSwitch(key, cmp.Or(v, "on"))
		return !on, err
	}, func(off bool) string { return formatSwitch(!off) })
}

// list defines a setting with any number of items.
func list[T any](key, help, separator string, field func(*cluster.Settings) *[]T, parse func(string) (T, error)) setting {
	return setting{
		key: key, help: help, list: true, separator: separator,
		get: func(s cluster.Settings) (items []string) {
			for _, item := range *field(&s) {
				items = append(items, fmt.Sprint(item))
			}
			return items
		},
		set: func(s *cluster.Settings, v []string) (err error) {
			*field(s), err = parseAll(v, parse)
			return err
		},
		canonical: func(item string) string {
			if parsed, err := parse(item); err == nil {
				return fmt.Sprint(parsed)
			}
			return item
		},
	}
}

// required refuses an empty list for the given reason.
func (s setting) required(reason string) setting {
	set := s.set
	s.set = func(dst *cluster.Settings, v []string) error {
		if len(v) == 0 {
			return fmt.Errorf("%s cannot be empty: %s", s.key, reason)
		}
		return set(dst, v)
	}
	return s
}

// needsOneVersion marks values that an older node would refuse, ignore or drop. Without arguments, it marks all but the default.
func (s setting) needsOneVersion(values ...string) setting {
	defaults := s.get(cluster.Settings{})
	s.isRecent = func(v string) bool {
		if len(values) == 0 {
			return !slices.Contains(defaults, v)
		}
		return slices.Contains(values, v)
	}
	return s
}

// NeedsOneVersion returns, as key=value, a change from before to next that needs the same version on all nodes, or "" if there is none.
func NeedsOneVersion(before, next cluster.Settings) string {
	for _, x := range settings {
		for _, v := range x.get(next) {
			if x.isRecent != nil && x.isRecent(v) && !slices.Contains(x.get(before), v) {
				return x.key + "=" + v
			}
		}
	}
	return ""
}

func parseSwitch(key, v string) (bool, error) {
	switch strings.ToLower(v) {
	case "on", "true", "yes":
		return true, nil
	case "off", "false", "no":
		return false, nil
	}
	return false, fmt.Errorf("%s must be on or off, not %q", key, v)
}

func formatSwitch(on bool) string {
	if on {
		return "on"
	}
	return "off"
}

// PreloadParameter is the parameter that accepts ChangeAdd and ChangeRemove, after [ChangeLibraries] has resolved them.
const PreloadParameter = "shared_preload_libraries"

// SplitLibraries returns the libraries in a value of PreloadParameter, without the spellings that make no difference.
func SplitLibraries(value string) (names []string) {
	for name := range strings.SplitSeq(value, ",") {
		name = strings.TrimPrefix(strings.Trim(strings.TrimSpace(name), `"`), "$libdir/")
		if name != "" {
			names = append(names, strings.TrimSuffix(name, ".so"))
		}
	}
	return names
}

// ChangeLibraries converts an addition to current, or a removal from it, into a change that sets the whole list.
func ChangeLibraries(current string, c Change) (Change, error) {
	x := setting{key: c.Key, list: true, separator: ","}
	c.Value = strings.Join(SplitLibraries(c.Value), ",")
	names, err := x.applyChange(SplitLibraries(current), c)
	return Change{Key: c.Key, Value: joinValues(x, names)}, err
}
