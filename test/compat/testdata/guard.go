// Guard checks a token against a store's guard: guard KIND ADDRESS RESOURCE TOKEN. It exits with 79 if
// the token is stale. The tests compile it against each release.
package main

import (
	"context"
	"database/sql"
	"errors"
	"log"
	"os"

	_ "github.com/go-sql-driver/mysql"
	_ "github.com/jackc/pgx/v5/stdlib"
	"github.com/redis/go-redis/v9"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/fence"
	"github.com/pawlock/pawl/fence/fenceetcd"
	"github.com/pawlock/pawl/fence/fenceredis"
	"github.com/pawlock/pawl/fence/fencesql"
	"github.com/pawlock/pawl/redis/goredis"
)

func main() {
	token := must(pawl.ParseToken(os.Args[4]))
	err := open(os.Args[1], os.Args[2]).Do(context.Background(), os.Args[3], token, func(context.Context) error { return nil })
	if errors.Is(err, fence.ErrStale) {
		os.Exit(79)
	} else if err != nil {
		log.Fatal(err)
	}
}

func open(kind, address string) fence.Guard {
	switch kind {
	case "redis":
		return fenceredis.New(goredis.NewNode(redis.NewClient(&redis.Options{Addr: address})))
	case "etcd":
		return fenceetcd.New(must(clientv3.NewFromURL(address)), nil)
	}
	db, dialect := must(sql.Open(kind, address)), fencesql.MySQL
	if kind == "pgx" {
		dialect = fencesql.PostgreSQL
	}
	must(db.Exec(fencesql.Migration(dialect)))
	return fencesql.New(db, dialect)
}

func must[T any](v T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return v
}
