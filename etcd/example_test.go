package etcd_test

import (
	"context"
	"log"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/etcd"
)

func ExampleNew() {
	redial := grpc.ConnectParams{Backoff: backoff.DefaultConfig, MinConnectTimeout: 20 * time.Second}
	redial.Backoff.MaxDelay = time.Second // by default, reconnecting after an outage can take two minutes
	store, err := clientv3.New(clientv3.Config{
		Endpoints:         []string{"etcd-1:2379", "etcd-2:2379", "etcd-3:2379"},
		DialKeepAliveTime: 10 * time.Second,
		DialOptions:       []grpc.DialOption{grpc.WithConnectParams(redial)},
	})
	if err != nil {
		log.Fatal(err)
	}
	defer store.Close()
	backend := etcd.New(store, nil)
	defer backend.Close()
	client, err := pawl.New(backend, nil)
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()
	err = client.Mutex("invoice/42").Do(context.Background(), func(ctx context.Context, lease *pawl.Lease) error {
		return nil // alone
	})
	if err != nil {
		log.Fatal(err)
	}
}
