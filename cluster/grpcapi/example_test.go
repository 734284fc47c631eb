package grpcapi_test

import (
	"log"
	"net/http"

	"github.com/martinelli-go/martinelli/cluster/grpcapi"
	"github.com/martinelli-go/martinelli/grains"
)

// One server has the JSON routes under /api/, and gRPC, gRPC-Web and Connect at all other paths.
func ExampleNew() {
	var (
		api   http.Handler  // what Silo.API has returned
		kinds []grains.Kind // what the generated function Grains returns
		proto string        // the embedded file that "grainc -proto" has written
	)

	rpc, err := grpcapi.New(api, grpcapi.Config{Grains: kinds, Protos: []string{proto}})
	if err != nil {
		log.Fatal(err)
	}

	mux := http.NewServeMux()
	mux.Handle("/api/", http.StripPrefix("/api", api))
	mux.Handle("/", rpc)
	log.Fatal(http.ListenAndServeTLS(":8443", "cert.pem", "key.pem", mux))
}
