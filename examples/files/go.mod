module github.com/coterie-go/coterie/examples/files

go 1.26.0

replace github.com/coterie-go/coterie => ../..

require (
	github.com/coterie-go/coterie v0.0.0-20270110065312-c8f7ae093aac
	github.com/klauspost/reedsolomon v1.14.2
	github.com/stretchr/testify v1.12.1
	golang.org/x/net v0.61.0
	golang.org/x/sync v0.24.0
)

require (
	github.com/cespare/xxhash/v2 v2.3.0 // indirect
	github.com/klauspost/cpuid/v2 v2.3.0 // indirect
	go.yaml.in/yaml/v3 v3.0.5 // indirect
	golang.org/x/sys v0.49.0 // indirect
)
