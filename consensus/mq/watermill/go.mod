module github.com/coterie-go/coterie/consensus/mq/watermill

go 1.26.0

replace github.com/coterie-go/coterie => ../../..

require (
	github.com/ThreeDotsLabs/watermill v1.5.1
	github.com/coterie-go/coterie v0.0.0-20270110065312-c8f7ae093aac
	github.com/stretchr/testify v1.12.1
)

require (
	github.com/cespare/xxhash/v2 v2.3.0 // indirect
	github.com/google/uuid v1.6.0 // indirect
	github.com/lithammer/shortuuid/v3 v3.0.7 // indirect
	github.com/oklog/ulid v1.3.1 // indirect
	github.com/pkg/errors v0.9.1 // indirect
	go.yaml.in/yaml/v3 v3.0.5 // indirect
	golang.org/x/sync v0.24.0 // indirect
)
