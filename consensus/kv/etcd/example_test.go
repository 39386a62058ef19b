package etcd_test

import (
	"context"
	"fmt"
	"log"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/coterie-go/coterie/consensus/kv/etcd"
	"github.com/coterie-go/coterie/lock/leased"
)

func Example() {
	address, stop := startEtcd() // stands for your cluster
	defer stop()
	client, err := clientv3.New(clientv3.Config{
		Endpoints: []string{address}, DialKeepAliveTime: 10 * time.Second, DialKeepAliveTimeout: 2 * time.Second,
	})
	if err != nil {
		log.Panic(err)
	}
	defer client.Close()
	replica, err := etcd.New(etcd.Config{Client: client})
	if err != nil {
		log.Panic(err)
	}
	locks, err := leased.New(leased.Config{Replica: replica})
	if err != nil {
		log.Panic(err)
	}
	defer locks.Close()
	fmt.Println(locks.Do(context.Background(), "report", func(_ context.Context, token uint64) error {
		fmt.Println("token", token)
		return nil
	}))
	// Output:
	// token 4
	// <nil>
}
