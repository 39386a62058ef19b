package grpctunnel

import (
	"sync"

	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/descriptorpb"
)

const (
	protoPackage = "coterie"
	protoService = "Tunnel"
	protoMethod  = "Open"
	protoFile    = "coterie/tunnel.proto"
)

// registerDescriptor describes the service to gRPC's reflection, as generated code would. Otherwise tools such as grpcurl
// could not describe the user's server at all, because one of its services would be unknown.
var registerDescriptor = sync.OnceValue(func() error {
	const message = ".google.protobuf.BytesValue"
	file, err := protodesc.NewFile(&descriptorpb.FileDescriptorProto{
		Name:       new(protoFile),
		Syntax:     new("proto3"),
		Package:    new(protoPackage),
		Dependency: []string{"google/protobuf/wrappers.proto"},
		Service: []*descriptorpb.ServiceDescriptorProto{{
			Name: new(protoService),
			Method: []*descriptorpb.MethodDescriptorProto{{
				Name: new(protoMethod), InputType: new(message), OutputType: new(message), ClientStreaming: new(true), ServerStreaming: new(true),
			}},
		}},
	}, protoregistry.GlobalFiles)
	if err != nil {
		return err
	}
	return protoregistry.GlobalFiles.RegisterFile(file)
})
