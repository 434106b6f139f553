package config

import (
	"strings"

	"pgha/internal/model/cluster"
)

var warmCacheSetting = setting{
	key: "warm_cache", help: "on: replicas read the pages that the primary has cached, so that a new primary starts with a warm cache",
	get: func(s cluster.Settings) []string { return onOff(!s.NoCacheWarming) },
	set: func(s *cluster.Settings, v []string) (err error) {
		warm := true
		if strings.Join(v, "") != "" {
			err = setSwitch(&warm, "warm_cache", v)
		}
		s.NoCacheWarming = !warm
		return err
	},
}
