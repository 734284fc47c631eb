package host

import (
	"context"
	"fmt"
	"time"

	"github.com/martinelli-go/martinelli/cluster/overlay"
)

// A node joins another, and prints the broadcasts of one group for a minute.
func ExampleStart() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()

	prices := overlay.GroupNamed("prices")
	node, err := Start(Config{
		Listen: "127.0.0.1:7101",
		Join:   []string{"127.0.0.1:7100"},
		Groups: []overlay.Group{prices},
		OnEvent: func(e overlay.Event) {
			if d, ok := e.(overlay.Delivered); ok {
				fmt.Printf("%s after %d hops\n", d.Payload, d.Hops)
			}
		},
	})
	if err != nil {
		fmt.Println(err)
		return
	}
	defer node.Stop()

	if err := node.Joined(ctx); err != nil {
		fmt.Println(err)
		return
	}

	if err := node.Broadcast(prices, []byte("merlot 12.50")); err != nil {
		fmt.Println(err)
		return
	}

	<-ctx.Done()
}
