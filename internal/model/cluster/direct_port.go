package cluster

import (
	"fmt"
	"slices"
	"strconv"
)

// ParseDirectPort reads a value of Settings.DirectPort; "" and "off" are 0. HAProxy cannot listen on privileged ports.
func ParseDirectPort(text string) (uint16, error) {
	if text == "" || text == "off" {
		return 0, nil
	}
	port, err := strconv.ParseUint(text, 10, 16)
	if err != nil || port < 1024 {
		return 0, fmt.Errorf("direct_port must be off or a port from 1024 to 65535, such as 5434, not %q", text)
	}
	return uint16(port), nil
}

// Has reports whether one of the ports has this number.
func (p *Ports) Has(number uint16) bool {
	return slices.ContainsFunc(p.All(), func(port Port) bool { return *port.Number == number })
}
