# Configuration for make lint. tests/checks/deps enforces the rules that linters cannot: import direction,
# doc comments, file sizes and forbidden calls.
version: "2"

run:
  build-tags: [full, extended] # the files of all test tiers

linters:
  default: standard # errcheck, govet, ineffassign, staticcheck, unused
  enable:
    - bodyclose
    - copyloopvar
    - depguard
    - errorlint
    - funlen
    - misspell
    - nilnesserr
    - nolintlint
    - revive
    - sloglint
    - unconvert
    - unparam
    - usestdlibvars
    - wastedassign
  settings:
    depguard:
      # Only the package that wraps a library may import it.
      rules:
        logs:
          files: ["!$test"]
          deny:
            - { pkg: log$, desc: log with log/slog }
        nftables:
          files: ["!**/firewall/**", "!**/gate/kernel/**", "!**/base/nftwatch/**", "!**/lab/**"]
          deny:
            - { pkg: github.com/google/nftables, desc: "only the packages firewall, kernel, nftwatch and lab speak to nftables" }
        etcd-server:
          files: ["!**/embedded/**", "!$test", "!**/tests/kit/testetcd/**"]
          deny:
            - { pkg: go.etcd.io/etcd/server, desc: only the package embedded runs an etcd server }
            - { pkg: go.etcd.io/bbolt, desc: only the package embedded reads etcd's data }
        command-line:
          files: ["!**/cmd/**"]
          deny:
            - { pkg: github.com/urfave/cli, desc: only the command line knows of flags }
    errcheck:
      exclude-functions:
        # Errors from writing to a terminal, a strings.Builder or a hash are not actionable.
        - fmt.Fprint
        - fmt.Fprintf
        - fmt.Fprintln
    funlen:
      lines: 80
      statements: -1 # the line limit is enough
      ignore-comments: true
    govet:
      enable-all: true
      disable:
        - fieldalignment # fields are ordered for the reader
        - shadow # err in an inner scope is the idiom
    misspell:
      ignore-rules: [patronis, nmae, adress] # the last two are deliberate typos in tests
    nolintlint:
      require-explanation: true
      require-specific: true
    revive:
      rules:
        - name: exported
        - name: package-comments
        - name: error-strings
        - name: context-as-argument
        - name: unreachable-code
    sloglint:
      no-global: all
      key-naming-case: snake
    staticcheck:
      checks:
        - all
        - "-QF*" # hints for an editor, not faults
        - "-ST1000" # package comments: revive
        - "-ST1003" # names as in the RFCs and APIs that they come from
  exclusions:
    rules:
      - path: _test\.go$
        linters: [funlen, unparam] # a table of cases counts as lines; helpers read better with their host named
      - path: (_test\.go$|^tests/)
        linters: [errcheck]
        # The process ends soon; a test that depends on a close checks it.
        text: "\\.(Close|SetDeadline)` is not checked"

formatters:
  enable: [gofmt]
