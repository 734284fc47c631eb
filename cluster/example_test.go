package cluster_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"log/slog"
	"net/http"
	"net/http/httptest"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/integration/bank"
)

// A client calls the grains of a silo, which usually runs in another process. This one connects by WebSocket. In the silos'
// own network, Silos can list their Listen addresses instead.
func ExampleConnect() {
	ctx, quiet := context.Background(), slog.New(slog.DiscardHandler)
	s, err := silo.Start(ctx, silo.Config{Grains: bank.Grains(), Logger: quiet})
	if err != nil {
		log.Fatal(err)
	}
	defer s.Stop(ctx)
	server := httptest.NewServer(s.Edges(func(*http.Request) (string, error) { return "alice", nil })) // check a login here
	defer server.Close()

	c, err := cluster.Connect(ctx, cluster.Config{Silos: "ws://" + server.Listener.Addr().String(), Grains: bank.Shared(), Logger: quiet})
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()

	alice := bank.GetAccount(c, "alice")
	fmt.Println(alice.Deposit(ctx, 100))
	_, err = alice.Transfer(ctx, "bob", 500, "rent")
	fmt.Println(errors.Is(err, bank.ErrNoMoney)) // the error has crossed the network
	// Output:
	// 100 <nil>
	// true
}
