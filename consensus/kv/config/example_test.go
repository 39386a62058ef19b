package config_test

import (
	"context"
	"fmt"
	"log"
	"os"

	"github.com/coterie-go/coterie/consensus/embed"
	"github.com/coterie-go/coterie/consensus/kv/config"
)

func Example() {
	dir, err := os.MkdirTemp("", "config")
	if err != nil {
		log.Panic(err)
	}
	defer os.RemoveAll(dir)
	ctx := context.Background()
	node, err := embed.Start(embed.Config{Dir: dir}) // any kv.Client will do
	if err != nil {
		log.Panic(err)
	}
	defer node.Shutdown(ctx)

	type Limits struct{ MaxItems int }
	limits, err := config.Open(ctx, config.Config[Limits]{Client: node.KV(), Name: "shop/limits", Default: Limits{10}})
	if err != nil {
		log.Panic(err)
	}
	defer limits.Close()

	first, err := limits.Put(ctx, Limits{20}, limits.Current().Number)
	fmt.Println(limits.Get().MaxItems, err)
	second, err := limits.Put(ctx, Limits{5000}, first)
	fmt.Println(limits.Get().MaxItems, err)
	_, err = limits.Rollback(ctx, first, second)
	fmt.Println(limits.Get().MaxItems, err)
	// Output:
	// 20 <nil>
	// 5000 <nil>
	// 20 <nil>
}
