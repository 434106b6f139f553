package config

import (
	"slices"
	"strings"

	"pgha/internal/model/cluster"
)

// CheckKey returns an error if key is not a known setting.
func CheckKey(key string) error {
	if strings.HasPrefix(key, ParameterPrefix) || strings.HasPrefix(key, FirewallPrefix) || key == KeyMemory ||
		slices.ContainsFunc(settings, func(x setting) bool { return x.key == key }) {
		return nil
	}
	return unknownKey(key)
}

// CheckChange returns an error if c is invalid for any cluster. An empty node means the cluster-wide settings.
func CheckChange(node string, c Change) error {
	_, err := Apply(cluster.Settings{}, node, []Change{c})
	return err
}
