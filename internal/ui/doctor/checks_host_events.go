package doctor

var hostEventsCheck = Check{
	ID: "host-events", Group: "PostgreSQL", Subject: "Azure's maintenance notices", needs: []string{srcPgha},
	Impact: "Azure pauses a VM for some seconds during host maintenance. Without a notice, a pause of the primary can cause a failover.",
	Remedy: "Set host_events=azure on Azure, and let every node reach the metadata service without a proxy.",
	node: func(_ *Observation, f *Facts) verdict {
		switch source := f.Pgha.HostEvents; {
		case source.Error != "":
			return warn("cannot read Azure's Scheduled Events: "+source.Error, "pgha help host-events")
		case source.OnAzure && f.Pgha.Settings.HostEvents == "":
			return note("this host is an Azure VM, and pgha does not read its maintenance notices", "pgha config set host_events=azure")
		}
		return verdict{}
	},
}
