module github.com/coterie-go/coterie/examples/db

go 1.26.0

replace github.com/coterie-go/coterie => ../..

require (
	github.com/cespare/xxhash/v2 v2.3.0
	github.com/coterie-go/coterie v0.0.0-20270110065312-c8f7ae093aac
	github.com/redis/go-redis/v9 v9.23.0
	github.com/stretchr/testify v1.12.1
	github.com/tidwall/redcon v1.6.4
	golang.org/x/sync v0.24.0
	pgregory.net/rapid v1.3.0
)

require go.yaml.in/yaml/v3 v3.0.5 // indirect

require (
	github.com/tidwall/btree v1.8.2
	github.com/tidwall/match v1.1.1 // indirect
	go.uber.org/atomic v1.12.0 // indirect
	golang.org/x/sys v0.48.0 // indirect
)
