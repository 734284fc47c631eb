package postgres_test

import (
	"context"
	"log"

	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/martinelli-go/martinelli/grains/state/postgres"
)

// The size of the pool bounds how many saves of a silo are in progress.
func ExampleNew() {
	ctx := context.Background()
	pool, err := pgxpool.New(ctx, "postgres://shop@db/shop?pool_max_conns=32")
	if err != nil {
		log.Fatal(err)
	}
	defer pool.Close() // after the silo has stopped

	states, err := postgres.New(ctx, pool)
	if err != nil {
		log.Print(err)
		return
	}
	_ = states // run the silo here, with silo.Config{States: states}
}
