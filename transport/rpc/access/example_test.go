package access_test

import (
	"context"
	"fmt"
	"net"
	"strconv"
	"strings"

	"github.com/coterie-go/coterie/transport/rpc"
	"github.com/coterie-go/coterie/transport/rpc/access"
)

func Example() {
	policy, _ := access.NewPolicy(access.Rule{Role: "reader", Methods: []string{"orders/get"}})
	guard, _ := access.New(access.Config{Policy: policy, Verify: func(_ context.Context, token string) (access.Caller, error) {
		name, role, _ := strings.Cut(token, ":") // a real program checks a signature here, as examples/gateway does
		return access.Caller{Name: name, Roles: []string{role}}, nil
	}})
	server, _ := rpc.NewServer(rpc.ServerConfig{Intercept: []rpc.Interceptor{guard.Intercept}})
	defer server.Close()
	rpc.Handle(server, "orders/get", func(ctx context.Context, id string) (string, error) {
		return id + " for " + access.CallerOf(ctx).Name, nil
	})
	listener, _ := net.Listen("tcp", "127.0.0.1:0")
	go func() { _ = server.Serve(listener) }()

	client, _ := rpc.NewClient(rpc.ClientConfig{Addr: listener.Addr().String()})
	defer client.Close()
	for _, token := range []string{"ann:reader", "bob:guest", ""} {
		fmt.Println(rpc.Call[string, string](rpc.WithToken(context.Background(), token), client, "orders/get", "order 7"))
	}
	// Output:
	// order 7 for ann <nil>
	//  rpc: forbidden
	//  rpc: unauthenticated
}

// The condition looks the owner up, because a request could claim any owner.
func ExampleCondition_owner() {
	owners := map[string]string{"order 7": "ann", "order 8": "bob"}
	policy, _ := access.NewPolicy(access.Rule{Role: "customer", Methods: []string{"orders/cancel"},
		If: func(_ context.Context, caller access.Caller, request any) bool {
			id, _ := request.(string)
			owner, found := owners[id]
			return found && owner == caller.Name
		}})
	ctx, ann := context.Background(), access.Caller{Name: "ann", Roles: []string{"customer"}}
	fmt.Println(policy.Allows(ctx, ann, "orders/cancel", "order 7"), policy.Allows(ctx, ann, "orders/cancel", "order 8"))
	// Output: true false
}

func ExampleCondition_clearance() {
	levels := map[string]int{"menu": 0, "salaries": 2, "merger": 3}
	policy, _ := access.NewPolicy(access.Rule{Role: "staff", Methods: []string{"files/read"},
		If: func(_ context.Context, caller access.Caller, request any) bool {
			name, _ := request.(string)
			level, found := levels[name]
			clearance, err := strconv.Atoi(caller.Attributes["clearance"])
			return found && err == nil && clearance >= level
		}})
	ctx, ann := context.Background(), access.Caller{Roles: []string{"staff"}, Attributes: map[string]string{"clearance": "2"}}
	fmt.Println(policy.Allows(ctx, ann, "files/read", "salaries"), policy.Allows(ctx, ann, "files/read", "merger"))
	// Output: true false
}
