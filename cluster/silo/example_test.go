package silo_test

import (
	"context"
	"fmt"
	"log"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"

	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/integration/bank"
)

// A silo with a DataDir keeps the state of its grains over a restart. Package bank declares the grain Account, and grainc
// has written its Grains and GetAccount.
func Example() {
	ctx := context.Background()
	dir, err := os.MkdirTemp("", "silo")
	if err != nil {
		log.Fatal(err)
	}
	defer os.RemoveAll(dir)

	for range 2 {
		s, err := silo.Start(ctx, silo.Config{Grains: bank.Grains(), DataDir: dir, Logger: slog.New(slog.DiscardHandler)})
		if err != nil {
			log.Fatal(err)
		}

		fmt.Println(bank.GetAccount(s, "alice").Deposit(ctx, 100))
		if err := s.Stop(ctx); err != nil {
			log.Fatal(err)
		}
	}
	// Output:
	// 100 <nil>
	// 200 <nil>
}

// A load balancer asks /readyz whether the silo serves.
func ExampleSilo_Handler() {
	ctx := context.Background()
	s, err := silo.Start(ctx, silo.Config{Grains: bank.Grains(), Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		log.Fatal(err)
	}

	probes := s.Handler()
	ready := func() int {
		answer := httptest.NewRecorder()
		probes.ServeHTTP(answer, httptest.NewRequest(http.MethodGet, "/readyz", nil))
		return answer.Code
	}

	fmt.Println(ready())
	if err := s.Stop(ctx); err != nil {
		log.Fatal(err)
	}

	fmt.Println(ready())
	// Output:
	// 200
	// 503
}
