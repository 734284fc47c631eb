package mesh_test

import (
	"context"
	"fmt"
	"time"

	"github.com/martinelli-go/martinelli/cluster/mesh"
)

// A node joins a mesh, catches up, and counts. Shown is a family of GCounters, and app stands for the generated function Grains.
func ExampleOpen() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()

	n, err := mesh.Open(ctx, mesh.Config{Name: "billboards", Grains: app(), Dir: "data", Listen: "127.0.0.1:7101", Join: "127.0.0.1:7100"})
	if err != nil {
		fmt.Println(err)
		return
	}

	if err := n.Sync(ctx); err != nil {
		fmt.Println("working alone:", err)
	}
	if err := Shown.At(n, "merlot").Add(context.Background(), 1); err != nil {
		fmt.Println(err)
	}
	if err := n.Close(); err != nil {
		fmt.Println(err)
	}
}
