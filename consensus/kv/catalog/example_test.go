package catalog_test

import (
	"context"
	"fmt"
	"log"
	"os"

	"github.com/coterie-go/coterie/consensus/embed"
	"github.com/coterie-go/coterie/consensus/kv/catalog"
	"github.com/coterie-go/coterie/membership/registry"
)

func Example() {
	dir, err := os.MkdirTemp("", "catalog")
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

	reg, err := catalog.New(catalog.Config{Client: node.KV()})
	if err != nil {
		log.Panic(err)
	}
	defer reg.Close(ctx)

	if _, err := reg.Register(ctx, registry.Instance{Service: "shop/eu/orders", Addr: "10.0.0.5:8080"}); err != nil {
		log.Panic(err)
	}
	if err := reg.Alias(ctx, "orders", "shop/eu/orders"); err != nil {
		log.Panic(err)
	}
	found, err := reg.Find(ctx, registry.Query{Service: "orders"})
	if err != nil {
		log.Panic(err)
	}
	fmt.Println(found[0].Service, found[0].Addr)
	// Output: shop/eu/orders 10.0.0.5:8080
}
