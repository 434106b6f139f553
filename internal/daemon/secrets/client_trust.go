package secrets

import (
	"bytes"
	"os"

	"pgha/internal/base/fsx"
	"pgha/internal/model/cluster"
	"pgha/internal/model/pki"
)

// writePostgresTrust keeps PostgreSQL's ssl_ca_file in step with ca.crt. state is nil until a rotation is read from etcd.
func (m *Manager) writePostgresTrust(state *cluster.CAState) error {
	if m.n.EncryptionKey == nil {
		return nil
	}
	trust, err := m.n.PKI.TrustPEM()
	if err != nil {
		return err
	}
	path, text := m.n.PKI.PostgresTrustPath(), m.postgresTrust
	head := append(trust, "# Client CAs\n"...)
	if !bytes.HasPrefix(text, head) {
		clients, err := m.clientCAs(state)
		if err != nil {
			m.n.Log.Debug("cannot derive the client CA", "err", err) // replication must work without the CA's key
		}
		text = append(head, pki.TrustFile(clients...)...)
		if cas, _ := pki.SplitTrustFile(trust); len(clients) == len(cas) {
			m.postgresTrust = text
		} else if old, _ := os.ReadFile(path); bytes.HasPrefix(old, head) {
			return nil // written when more keys were available
		}
	}
	return fsx.WriteIfChanged(path, text, 0o644, fsx.KeepOwner, fsx.KeepOwner)
}

// clientCAs returns the certificates of the client CAs. Without a state, only the key of the signing CA is known.
func (m *Manager) clientCAs(state *cluster.CAState) (certs [][]byte, err error) {
	add := func(ca *pki.CA, err error) error {
		if err != nil {
			return err
		}
		client, err := ca.ClientCA()
		if err == nil {
			certs = append(certs, client.CertPEM())
		}
		return err
	}
	if err := add(m.CA()); err != nil || state == nil || len(state.Keys) < 2 {
		return certs, err
	}
	key, err := cluster.DecryptCAKey(*m.n.EncryptionKey, m.n.State.ClusterID, state.Keys[1])
	if err == nil {
		err = add(pki.LoadCA(state.Certs[1], key))
	}
	return certs, err
}
