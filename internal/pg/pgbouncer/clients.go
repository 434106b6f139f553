package pgbouncer

import (
	"context"
	"strconv"
)

// IdleByPort maps the source port of each TCP client to whether the client neither has nor awaits a server connection.
func (c Console) IdleByPort(ctx context.Context) (map[uint16]bool, error) {
	rows, err := c.query(ctx, "SHOW CLIENTS")
	idle := map[uint16]bool{}
	for _, row := range rows {
		if port, err := strconv.ParseUint(row["port"], 10, 16); err == nil && row["addr"] != "unix" {
			idle[uint16(port)] = row["link"] == "" && (row["state"] == "active" || row["state"] == "idle")
		}
	}
	return idle, err
}

// Links maps the local port of each server connection that is in use to the address and port of its client.
func (c Console) Links(ctx context.Context) (map[string]string, error) {
	rows, err := c.query(ctx, "SHOW CLIENTS")
	if err != nil {
		return nil, err
	}
	clients := map[string]string{}
	for _, row := range rows {
		clients[row["ptr"]] = row["addr"] + ":" + row["port"]
	}
	rows, err = c.query(ctx, "SHOW SERVERS")
	links := map[string]string{}
	for _, row := range rows {
		links[row["local_port"]] = clients[row["link"]]
	}
	return links, err
}
