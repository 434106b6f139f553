# Every task is idempotent, so the next run completes an interrupted one.
- name: Wait for the host to be reachable
  ansible.builtin.wait_for_connection: {timeout: "{{ pgha_wait }}"}
  become: false # the next task reports sudo errors

- name: Install pgha if it is missing # use pgha upgrade to replace a running binary
  ansible.builtin.copy: {src: "{{ pgha_program }}", dest: /usr/local/bin/pgha, mode: "0755", force: false}
  when: pgha_program != ""

- name: Read the node state
  ansible.builtin.slurp: {src: /var/lib/pgha/state.json}
  register: pgha_state
  failed_when: pgha_state.content is not defined and 'not found' not in pgha_state.msg

- name: Check whether pgha is running
  ansible.builtin.command: systemctl is-active pgha
  register: pgha_unit
  changed_when: false
  failed_when: false
  check_mode: false

- name: Record whether the host is a cluster member
  ansible.builtin.set_fact:
    pgha_member: "{{ pgha_state.content is defined and (pgha_state.content | b64decode | from_json).phase == 'ready' }}"

- name: Choose the data node that runs cluster commands, or creates the cluster if none exists
  ansible.builtin.set_fact:
    pgha_voice: "{{ (groups.pgha_data | intersect(members) if members or unasked else groups.pgha_data) | first | default('') }}"
    pgha_unasked: "{{ unasked }}"
  vars:
    members: "{{ ansible_play_hosts | map('extract', hostvars) | selectattr('pgha_member') | map(attribute='inventory_hostname') | list }}"
    unasked: "{{ groups.pgha | difference(ansible_play_hosts) }}"

- name: Refuse to create a second cluster
  ansible.builtin.fail:
    msg: "No reachable data node is a cluster member, but a cluster may exist on other hosts: {{ pgha_unasked | join(', ') or 'the witness is a member' }}. Nothing was changed."
  when: pgha_voice == ""

- name: Create the cluster
  ansible.builtin.command: {argv: "{{ ['pgha', 'init', '--yes', '--json'] + pgha_init_args }}"}
  when: inventory_hostname == pgha_voice
  register: pgha_init
  changed_when: (pgha_init.stdout | default('{}', true) | from_json).changed | default(false)
  failed_when: false
  no_log: true # the output contains tokens; a later task reports errors

- name: Add the host to the cluster
  when: inventory_hostname != pgha_voice and not (pgha_member and pgha_unit.rc == 0) and hostvars[pgha_voice].pgha_init.rc | default(0) == 0
  no_log: true
  vars:
    witness: "{{ inventory_hostname in groups.pgha_witness | default([]) }}"
    kind: "{{ ['--witness'] if witness else [] }}"
    # pgha init creates one token for each role.
    alike: "{{ groups.pgha_witness if witness else groups.pgha_data | difference([pgha_voice]) }}"
    begun: "{{ hostvars[pgha_voice].pgha_init.stdout | default('{}', true) | from_json }}"
    made: "{{ begun['witness_token' if witness else 'join_token'] | default({}) if inventory_hostname == alike[0] else {} }}"
  block:
    - name: Create a join token
      ansible.builtin.command: {argv: "{{ ['pgha', 'token', 'create', '--json', '--ttl', '1h'] + kind }}"}
      delegate_to: "{{ pgha_voice }}"
      when: made == {}
      register: pgha_token
      changed_when: false
    - name: Join the cluster
      ansible.builtin.command:
        argv: "{{ ['pgha', 'join', '--yes', '--json', '--token-file', '-'] + kind + pgha_join_args }}"
        stdin: "{{ made.token | default((pgha_token.stdout | default('{}', true) | from_json).token) | default('') }}"
      register: pgha_join
      changed_when: (pgha_join.stdout | default('{}', true) | from_json).changed | default(false)
      failed_when: false

- name: Report why pgha init or pgha join failed
  ansible.builtin.fail: {msg: "{{ (done.stdout | default('{}', true) | from_json).error.message | default(done.msg) }}"}
  when: done.rc | default(0) != 0
  vars:
    done: "{{ pgha_init if inventory_hostname == pgha_voice else pgha_join | default({}) }}"

- name: Apply the settings file
  ansible.builtin.command:
    argv: [pgha, config, apply, "-", --yes, --json]
    stdin: "{{ lookup('file', pgha_settings) }}"
  when: pgha_settings != "" and inventory_hostname == pgha_voice
  register: pgha_config
  changed_when: ((pgha_config.stdout | default('{}', true) | from_json).result | default({})).change | default(0) > 0

- name: Wait until the cluster can survive the loss of any one node
  ansible.builtin.command: pgha status --json
  when: inventory_hostname == pgha_voice and groups.pgha | length > 2 and not ansible_check_mode
  register: pgha_status
  until: (pgha_status.stdout | default('{}', true) | from_json).survives_loss_of_any_node | default(false)
  retries: 60
  delay: 2
  changed_when: false
  failed_when: false
