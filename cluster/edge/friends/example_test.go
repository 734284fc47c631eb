package friends_test

import (
	"context"
	"log"

	"github.com/martinelli-go/martinelli/cluster/edge"
	"github.com/martinelli-go/martinelli/cluster/edge/friends"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/variable"
)

var Bottles = variable.By[string](variable.Counter("bottles"))

// Alice's laptop shares a counter with Bob's, which is in the same network.
func ExampleEnable() {
	var shared []grains.Kind // what the generated function Shared returns
	ctx := context.Background()
	n, err := edge.Open(ctx, edge.Config{
		Grains:  shared,
		Dir:     "alice",
		Sync:    "wss://shop.example/edge",
		Peers:   []string{"bobs-laptop.example:7100"},
		Friends: friends.Enable(friends.Config{}),
	})
	if err != nil {
		log.Fatal(err)
	}
	defer n.Close()

	bottles := Bottles.At(n, "picnic")
	if err := n.Share(ctx, bottles); err != nil { // the first time, this requires a silo
		log.Fatal(err)
	}
	if err := bottles.Add(ctx, 2); err != nil { // Bob sees it, also without a silo
		log.Fatal(err)
	}
}
