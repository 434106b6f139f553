package config

import "strings"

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
