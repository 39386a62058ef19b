module github.com/coterie-go/coterie/examples/gateway

go 1.26.0

replace github.com/coterie-go/coterie => ../..

require (
	github.com/coterie-go/coterie v0.0.0-20270108165354-034368803306
	github.com/golang-jwt/jwt/v5 v5.3.1
	github.com/stretchr/testify v1.12.1
	golang.org/x/sync v0.24.0
)

require (
	github.com/cespare/xxhash/v2 v2.3.0 // indirect
	go.yaml.in/yaml/v3 v3.0.5 // indirect
)
