package benchmarks

import (
	"context"
	"sync/atomic"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/resolver"
	"google.golang.org/grpc/resolver/manual"

	"github.com/coterie-go/coterie/hashring/balance"
	"github.com/coterie-go/coterie/internal/testkit/workload"
	"github.com/coterie-go/coterie/internal/testkit/workload/rpcload"
	"github.com/coterie-go/coterie/transport/rpc"
)

const balancedCallers = 64

// balancedImpls start three servers on the loopback, and return a call over all of them and a function that kills one.
var balancedImpls = []struct {
	name string
	open func(*testing.B, rpc.Options) (call rpcload.EchoCall, kill func())
}{{"coterie", balancedCoterie}, {"by-hand", balancedByHand}, {"grpc", balancedGRPC}}

// BenchmarkBalancedEcho echoes 64 bytes over three servers. The row by-hand is a balancer and three rpc.Clients.
func BenchmarkBalancedEcho(b *testing.B) {
	for _, impl := range balancedImpls {
		b.Run("servers=3/callers=64/impl="+impl.name, func(b *testing.B) {
			call, _ := impl.open(b, rpc.Options{})
			rpcload.Echo(b, rpcSame(balancedCallers, call), make([]byte, 64))
		})
	}
}

// BenchmarkBalancedKill kills one of three servers in the middle of 5,000 calls, and counts the failed calls. Both clients
// repeat a call whose server is lost: the rpc client has AtLeastOnce, and the gRPC client has a retry policy.
func BenchmarkBalancedKill(b *testing.B) {
	for _, impl := range balancedImpls {
		if impl.name == "by-hand" {
			continue // it has no failover
		}
		b.Run("servers=3/callers=64/impl="+impl.name, func(b *testing.B) {
			var failed atomic.Int64
			for b.Loop() {
				call, kill := impl.open(b, rpc.Options{Semantics: rpc.AtLeastOnce})
				var begun atomic.Int64
				rpcload.EchoN(b.Context(), b, rpcSame(balancedCallers, func(ctx context.Context, p []byte) (int, error) {
					if begun.Add(1) == 2500 {
						kill()
					}
					if _, err := call(ctx, p); err != nil {
						failed.Add(1)
					}
					return len(p), nil
				}), make([]byte, 64), 5000, nil)
			}
			b.ReportMetric(float64(failed.Load())/float64(b.N), "failed-calls/op")
		})
	}
}

func balancedServers(b *testing.B) (list rpc.ServerList, kill func()) {
	for range 3 {
		server, err := rpc.NewServer(rpc.ServerConfig{})
		discoveryCheck(b, err)
		rpc.Handle(server, "echo", func(_ context.Context, p []byte) ([]byte, error) { return p, nil })
		listener := workload.Listen(b)
		go server.Serve(listener)
		list.Servers, kill = append(list.Servers, rpc.Target{Addr: listener.Addr().String()}), func() { server.Close() }
		b.Cleanup(kill)
	}
	return list, kill
}

func balancedClient(b *testing.B, cfg rpc.ClientConfig) *rpc.Client {
	client, err := rpc.NewClient(cfg)
	discoveryCheck(b, err)
	b.Cleanup(func() { client.Close() })
	return client
}

func balancedCoterie(b *testing.B, o rpc.Options) (rpcload.EchoCall, func()) {
	list, kill := balancedServers(b)
	client := balancedClient(b, rpc.ClientConfig{Servers: list, Options: o})
	return func(ctx context.Context, p []byte) (int, error) {
		got, err := rpc.Call[[]byte, []byte](ctx, client, "echo", p)
		return len(got), err
	}, kill
}

func balancedByHand(b *testing.B, o rpc.Options) (rpcload.EchoCall, func()) {
	list, kill := balancedServers(b)
	balancer, err := balance.NewPowerOfTwo(balance.Config[*rpc.Client]{})
	discoveryCheck(b, err)
	for _, target := range list.Servers {
		discoveryCheck(b, balancer.Add(balancedClient(b, rpc.ClientConfig{Addr: target.Addr, Options: o})))
	}
	return func(ctx context.Context, p []byte) (int, error) {
		picked, err := balancer.Pick("")
		if err != nil {
			return 0, err
		}
		got, err := rpc.Call[[]byte, []byte](ctx, picked.Backend, "echo", p)
		picked.Done(balance.Result{Err: err})
		return len(got), err
	}, kill
}

// balancedGRPCConfig returns the service config that matches the options.
func balancedGRPCConfig(o rpc.Options) string {
	const roundRobin = `"loadBalancingConfig": [{"round_robin": {}}]`
	const retries = `"methodConfig": [{"name": [{"service": "Echo"}], "retryPolicy": {
		"maxAttempts": 5, "initialBackoff": "0.01s", "maxBackoff": "1s", "backoffMultiplier": 2, "retryableStatusCodes": ["UNAVAILABLE"]}}]`
	if o.Semantics == rpc.AtLeastOnce {
		return "{" + roundRobin + ", " + retries + "}"
	}
	return "{" + roundRobin + "}"
}

func balancedGRPC(b *testing.B, o rpc.Options) (call rpcload.EchoCall, kill func()) {
	echo := func(_ any, _ context.Context, decode func(any) error, _ grpc.UnaryServerInterceptor) (any, error) {
		p := new([]byte)
		return p, decode(p)
	}
	var state resolver.State
	for range 3 {
		server, listener := grpc.NewServer(grpc.ForceServerCodecV2(rpcRawCodec{})), workload.Listen(b)
		server.RegisterService(&grpc.ServiceDesc{ServiceName: "Echo", Methods: []grpc.MethodDesc{{MethodName: "Echo", Handler: echo}}}, nil)
		go server.Serve(listener)
		state.Addresses, kill = append(state.Addresses, resolver.Address{Addr: listener.Addr().String()}), server.Stop
		b.Cleanup(kill)
	}
	fixed := manual.NewBuilderWithScheme("fixed")
	fixed.InitialState(state)
	client, err := grpc.NewClient("fixed:///echo", grpc.WithResolvers(fixed), grpc.WithNoProxy(),
		grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithDefaultCallOptions(grpc.ForceCodecV2(rpcRawCodec{})),
		grpc.WithDefaultServiceConfig(balancedGRPCConfig(o)))
	discoveryCheck(b, err)
	b.Cleanup(func() { client.Close() })
	return func(ctx context.Context, p []byte) (int, error) {
		var got []byte
		err := client.Invoke(ctx, "/Echo/Echo", &p, &got)
		return len(got), err
	}, kill
}
