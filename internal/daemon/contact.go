package daemon

import (
	"pgha/internal/daemon/contact"
	"pgha/internal/gate"
	"pgha/internal/model/cluster"
	"pgha/internal/node/programs"
)

// openContact prepares the heart, which every node has.
func (n *Daemon) openContact() (err error) {
	host := contact.Host{Log: n.opts.Log, Program: n.image.Installed, OOM: programs.HeartScore()}
	if n.Config.Role == cluster.RoleData {
		host.Heard = func(news gate.News) {
			if n.keeper != nil { // the heart speaks to a daemon that runs alone
				n.keeper.Gate.Heard(news)
			}
		}
	}
	n.contact, err = contact.New(n.Node, host)
	return err
}

// heartOrders is how the gate gives the heart orders.
func (n *Daemon) heartOrders() func(gate.Orders) {
	if n.contact == nil {
		return nil
	}
	return n.contact.Obey
}
