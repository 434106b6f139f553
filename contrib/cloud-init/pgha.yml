#cloud-config
# Terraform template for the user data of every VM in a cluster. See README.md.
package_update: true
write_files:
  - path: /etc/apt/sources.list.d/pgha.sources
    content: |
      Types: deb
      URIs: ${apt_url}
      Suites: ./
      Signed-By: /etc/apt/keyrings/pgha.asc
  - {path: /etc/apt/keyrings/pgha.asc, encoding: b64, content: "${base64encode(apt_key)}"}
  - {path: /etc/pgha/witness.secret, permissions: "0600", content: "${witness_secret}"}
%{ if role == "data" ~}
  - {path: /etc/pgha/join.secret, permissions: "0600", content: "${join_secret}"}
%{ endif ~}
  - path: /etc/pgha/cluster.yml
    content: |
      cluster: main
      nodes:
        - {name: n1, address: 10.0.0.11}
        - {name: n2, address: 10.0.0.12}
        - {name: witness, address: 10.0.0.13, role: witness}
      settings: {clients: [10.0.0.0/16]}
packages: [pgha]
runcmd:
  - [pgha, up, -f, /etc/pgha/cluster.yml, --yes, --wait, 30m]
