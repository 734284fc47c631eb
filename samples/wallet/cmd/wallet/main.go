// Command wallet runs one silo, which serves the wallets by gRPC, and as JSON under /api/.
package main

import (
	"context"
	"flag"
	"log"
	"net/http"

	"github.com/martinelli-go/martinelli/cluster/grpcapi"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/samples/wallet"
)

func main() {
	config := silo.Config{Grains: wallet.Grains()}
	addr := flag.String("http", "127.0.0.1:8080", "the address for gRPC and HTTP")
	flag.StringVar(&config.Listen, "listen", "", "the address for other silos")
	flag.StringVar(&config.Join, "join", "", "the address of a running silo")
	flag.StringVar(&config.DataDir, "data", "", "the directory of the silo's data (default: none, and nothing is kept)")
	flag.Parse()

	if err := silo.Serve(context.Background(), config, silo.HTTP{Addr: *addr, Routes: routes}); err != nil {
		log.Fatal(err)
	}
}

func routes(s *silo.Silo, mux *http.ServeMux) {
	// A real server checks a token here, and has rules: see docs/security.md.
	anybody := func(*http.Request) (string, error) { return "", nil }
	api := s.API(anybody, silo.APIConfig{Serve: []string{"wallet.Wallet"}})

	service := grpcapi.Service{Name: "pay.v1.Wallet", Kind: "wallet.Wallet", KeyFields: []string{"wallet_id"}, KeyMetadata: "wallet-id"}
	rpc, err := grpcapi.NewWithServices(api, grpcapi.Config{Grains: wallet.Grains(), Reflection: true}, service)
	if err != nil {
		log.Fatal(err)
	}

	mux.Handle("/api/", http.StripPrefix("/api", api))
	mux.Handle("/", rpc)
}
