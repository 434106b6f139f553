package config

import (
	"cmp"
	"strings"

	"pgha/internal/model/cluster"
)

var updateWindowSetting = setting{
	key: "updates.window", help: "when to install security updates, one node at a time, such as sun 03:00-05:00 Europe/Berlin; or off",
	get: func(s cluster.Settings) []string { return []string{cmp.Or(s.UpdateWindow, "off")} },
	set: func(s *cluster.Settings, v []string) error {
		text := strings.Join(strings.Fields(strings.Join(v, " ")), " ")
		if text == "" || text == "off" {
			s.UpdateWindow = ""
			return nil
		}
		if _, err := cluster.ParseWindow(text); err != nil {
			return err
		}
		s.UpdateWindow = text
		return nil
	},
}

var updateRebootSetting = setting{
	key: "updates.reboot", help: "on: the maintenance window reboots a host if an update requires a reboot",
	get: func(s cluster.Settings) []string { return onOff(!s.NoUpdateReboot) },
	set: func(s *cluster.Settings, v []string) (err error) {
		reboot := true
		if strings.Join(v, "") != "" {
			err = setSwitch(&reboot, "updates.reboot", v)
		}
		s.NoUpdateReboot = !reboot
		return err
	},
}
