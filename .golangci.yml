version: "2"
linters:
  default: none
  enable: # please keep this alphabetized
    - copyloopvar
    - depguard
    - errcheck
    - errname
    - errorlint
    - exhaustive
    - funlen
    - gochecknoinits
    - godoclint
    - godot
    - govet
    - ineffassign
    - misspell
    - modernize
    - nakedret
    - nolintlint
    - recvcheck
    - revive
    - staticcheck
    - testableexamples
    - thelper
    - unconvert
    - unparam
    - unused
    - usetesting
  settings:
    depguard:
      rules:
        library:
          list-mode: strict
          files: ["$all", "!$test", "!**/*test/*.go", "!**/internal/testkit/**"]
          allow:
            - $gostd
            - github.com/coterie-go/coterie
            - github.com/cespare/xxhash/v2
            - golang.org/x/sync
    exhaustive:
      default-signifies-exhaustive: true
    funlen:
      lines: 70
      statements: -1
      ignore-comments: true
    godoclint:
      default: none
      enable: [pkg-doc, require-pkg-doc, require-doc, start-with-name]
    nolintlint:
      require-explanation: true
      require-specific: true
    staticcheck:
      checks: [all]
    thelper: # the body of a subtest that a loop runs is no helper
      test: {first: true, name: true, begin: false}
  exclusions:
    rules:
      - path: _test\.go$
        linters: [funlen, errcheck, godoclint]
formatters:
  enable: [gofmt]
