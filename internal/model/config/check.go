package config

import (
	"slices"
	"strings"

	"pgha/internal/model/cluster"
)

// CheckKey fails on a key that no setting has.
func CheckKey(key string) error {
	if strings.HasPrefix(key, ParameterPrefix) || strings.HasPrefix(key, FirewallPrefix) || key == KeyMemory ||
		slices.ContainsFunc(settings, func(x setting) bool { return x.key == key }) {
		return nil
	}
	return unknownKey(key)
}

// CheckChange fails on a change that every cluster refuses; node "" means the
// cluster's settings.
func CheckChange(node string, c Change) error {
	_, err := Apply(cluster.Settings{}, node, []Change{c})
	return err
}
