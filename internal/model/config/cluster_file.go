package config

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"reflect"
	"slices"
	"strings"

	"github.com/goccy/go-yaml"

	"pgha/internal/base/textfile"
	"pgha/internal/model/cluster"
	"pgha/internal/pg/patroni"
)

// ClusterFile describes an entire cluster. The file is identical on all hosts.
type ClusterFile struct {
	Cluster string
	// Postgres is the major version of a new cluster; 0 selects the first node's default.
	Postgres int
	Nodes    []PlannedNode
	// Settings holds only the settings that the file specifies.
	Settings []Change
	Backups  PlannedBackups
}

// PlannedNode is a node listed in a [ClusterFile].
type PlannedNode struct {
	Name    string
	Address netip.Addr
	Role    cluster.NodeRole
}

// clusterDocument is the YAML of a ClusterFile.
type clusterDocument struct {
	Cluster  text `yaml:"cluster"`
	Postgres text `yaml:"postgres"`
	Nodes    []struct {
		Name    text `yaml:"name"`
		Address text `yaml:"address"`
		Role    text `yaml:"role"`
	} `yaml:"nodes"`
	Settings any              `yaml:"settings"` // of documentType
	Backups  *backupsDocument `yaml:"backups"`
}

// decode reads the next YAML document into a copy of the struct whose Settings have the type that the rows define.
func (d *clusterDocument) decode(dec *yaml.Decoder) error {
	dst := reflect.ValueOf(d).Elem()
	fields := reflect.VisibleFields(dst.Type())
	fields[slices.IndexFunc(fields, func(f reflect.StructField) bool { return f.Name == "Settings" })].Type = documentType()
	typed := reflect.New(reflect.StructOf(fields))
	err := decodeYAML(dec, typed.Interface())
	for i := range fields {
		dst.Field(i).Set(typed.Elem().Field(i))
	}
	return err
}

// ParseClusterFile parses and validates data, the contents of the file at path.
func ParseClusterFile(path string, data []byte) (ClusterFile, error) {
	plain, err := textfile.Decode(data)
	if err != nil {
		return ClusterFile{}, fmt.Errorf("%s %w", path, err)
	}
	var d clusterDocument
	dec := yaml.NewDecoder(strings.NewReader(plain), yaml.Strict())
	switch err := d.decode(dec); {
	case errors.Is(err, io.EOF):
		return ClusterFile{}, fmt.Errorf("%s is empty: list the cluster's nodes in it", path)
	case errors.Is(err, errYAML):
		return ClusterFile{}, fmt.Errorf("%s: %w", path, err)
	case err != nil:
		return ClusterFile{}, decodeError(path, []byte(plain), err)
	}
	if err := decodeYAML(dec, new(any)); !errors.Is(err, io.EOF) {
		return ClusterFile{}, fmt.Errorf("%s: the file contains more than one YAML document: use a separate file for each cluster", path)
	}
	f, err := d.toClusterFile()
	if err != nil {
		return f, fmt.Errorf("%s: %w", path, err)
	}
	return f, nil
}

// toClusterFile normalizes and validates the document.
func (d clusterDocument) toClusterFile() (ClusterFile, error) {
	document := reflect.ValueOf(d.Settings)
	f := ClusterFile{Cluster: cmp.Or(string(d.Cluster), Default().Cluster), Settings: documentChanges(document)}
	if err := cluster.ValidateName("cluster name", f.Cluster); err != nil {
		return f, err
	}
	if d.Postgres != "" {
		var err error
		f.Postgres, err = patroni.ParsePostgresVersion(string(d.Postgres))
		if err != nil {
			return f, fmt.Errorf("postgres: %w", err)
		}
	}
	data := 0
	for i, n := range d.Nodes {
		node := PlannedNode{Name: NodeName(string(n.Name)),
			Role: cluster.NodeRole(strings.ToLower(cmp.Or(string(n.Role), string(cluster.RoleData))))}
		if n.Name == "" {
			return f, fmt.Errorf("node %d of the list has no name: write {name: n%d, address: 10.0.0.1%d}", i+1, i+1, i+1)
		}
		if err := cluster.ValidateNodeName(node.Name); err != nil {
			return f, err
		}
		if node.Role != cluster.RoleData && node.Role != cluster.RoleWitness {
			return f, fmt.Errorf("node %s has the role %q: use data or witness", node.Name, n.Role)
		}
		a, err := netip.ParseAddr(string(n.Address))
		if a = a.Unmap(); err == nil {
			err = checkAddress(a)
		}
		if err != nil {
			return f, fmt.Errorf("node %s has the address %q: specify the IP address at which the other nodes reach it, "+
				"such as 10.0.0.11", node.Name, n.Address)
		}
		node.Address = a
		for _, o := range f.Nodes {
			if o.Name == node.Name || o.Address == node.Address {
				return f, fmt.Errorf("nodes %s at %s and %s at %s conflict: each node needs a unique name and address",
					o.Name, o.Address, node.Name, node.Address)
			}
			if o.Address.Is4() != a.Is4() {
				return f, fmt.Errorf("nodes %s (%s) and %s (%s) mix IPv4 and IPv6, which a cluster does not support: use one address family",
					o.Name, o.Address, node.Name, a)
			}
		}
		if node.Role == cluster.RoleData {
			data++
		}
		f.Nodes = append(f.Nodes, node)
	}
	switch {
	case len(f.Nodes) < 2:
		return f, errors.New("the file lists fewer than two nodes: create a single-node cluster with pgha init")
	case data == 0:
		return f, errors.New("all listed nodes are witnesses: list a data node")
	case document.FieldByName("Nodes").Len() > 0:
		return f, errors.New("per-node settings are not allowed in this file: use pgha config set --node NAME")
	}
	_, err := Apply(cluster.Settings{}, "", f.Settings)
	if err == nil {
		f.Backups, err = d.Backups.toPlannedBackups()
	}
	return f, err
}

// documentChanges returns a Change for each setting that the document specifies.
func documentChanges(d reflect.Value) []Change {
	var out []Change
	for _, x := range settings {
		if v := documentValues(d, x.key); len(v) > 0 {
			out = append(out, Change{Key: x.key, Value: strings.Join(v, x.separator)})
		}
	}
	return append(out, parameterChanges(d)...)
}

// NodeName derives a node name from a host name.
func NodeName(host string) string {
	name, _, _ := strings.Cut(strings.ToLower(strings.TrimSpace(host)), ".")
	return strings.ReplaceAll(name, "-", "_")
}

// NodeNameOf returns the name of the node that an operator means by text, which may be the name of its host. If no node can have that
// name, it returns text, so that the refusal quotes what was typed.
func NodeNameOf(text string) string {
	if name := NodeName(text); cluster.ValidateNodeName(name) == nil {
		return name
	}
	return text
}

// Topology returns the cluster's name and nodes on one line. Files with different topologies describe different clusters.
func (f ClusterFile) Topology() string {
	var b strings.Builder
	b.WriteString(f.Cluster)
	for _, n := range f.Nodes {
		fmt.Fprintf(&b, " %s=%s(%s)", n.Name, n.Address, n.Role)
	}
	return b.String()
}

// BootstrapNode returns the first data node, which bootstraps the cluster.
func (f ClusterFile) BootstrapNode() PlannedNode {
	return f.Nodes[slices.IndexFunc(f.Nodes, func(n PlannedNode) bool { return n.Role == cluster.RoleData })]
}
