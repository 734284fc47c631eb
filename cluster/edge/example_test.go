//go:build !js

package edge_test

import (
	"context"
	"fmt"
	"log"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"

	"github.com/martinelli-go/martinelli/cluster/edge"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/integration/bank"
)

// A device changes a counter while it is offline, keeps the change over a restart, and pushes it when it reaches a silo.
func Example() {
	ctx := context.Background()
	quiet := slog.New(slog.DiscardHandler)
	s, err := silo.Start(ctx, silo.Config{Grains: bank.Grains(), Logger: quiet})
	if err != nil {
		log.Fatal(err)
	}
	defer s.Stop(ctx)

	server := httptest.NewServer(s.Edges(func(*http.Request) (string, error) { return "alice", nil })) // check a login here
	defer server.Close()

	dir, err := os.MkdirTemp("", "device")
	if err != nil {
		log.Fatal(err)
	}
	defer os.RemoveAll(dir)

	config := edge.Config{Grains: bank.Shared(), Dir: dir, Logger: quiet} // without Sync, the node stays offline
	n, err := edge.Open(ctx, config)
	if err != nil {
		log.Fatal(err)
	}
	if err := bank.Sent.At(n, "alice").Add(ctx, 3); err != nil {
		log.Fatal(err)
	}

	fmt.Println(n.Status().Pending, "pending")
	if err := n.Close(); err != nil {
		log.Fatal(err)
	}

	config.Sync = "ws://" + server.Listener.Addr().String()
	n, err = edge.Open(ctx, config)
	if err != nil {
		log.Fatal(err)
	}
	defer n.Close()

	if err := n.Flush(ctx); err != nil {
		log.Fatal(err)
	}

	fmt.Println(n.Status().Pending, "pending")
	fmt.Println(bank.Sent.At(s, "alice").Value(ctx)) // at the silo
	// Output:
	// 1 pending
	// 0 pending
	// 3 <nil>
}
