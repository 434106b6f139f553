pgha_program: pgha   # the binary, next to the playbook; "" if a package installs it
pgha_init_args: []   # extra arguments for pgha init, such as [--clients, 10.0.0.0/16]
pgha_join_args: []   # extra arguments for pgha join
pgha_settings: ""    # a file from pgha config export, next to the playbook
pgha_wait: 600       # seconds to wait for an unreachable host
