// Command server runs a silo with the application of package web or trips. It prints its URL, and then the address that others join.
package main

import (
	"context"
	"flag"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"os"
	"slices"

	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains/rules"
	"github.com/martinelli-go/martinelli/grains/stream"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/integration/internal/trips"
	"github.com/martinelli-go/martinelli/integration/internal/web"
	"github.com/martinelli-go/martinelli/integration/internal/web/site"
	"github.com/martinelli-go/martinelli/integration/suites/filestorage"
)

func unlessBanned(ctx context.Context, r rules.Request[string]) (bool, error) {
	banned, err := web.Banned.On(r).Contains(variable.WithLevel(ctx, variable.Majority), r.Principal)
	return !banned, err
}

func main() {
	config := silo.Config{Grains: web.Grains(), Rules: web.Rules(), Secret: "known to all who run these tests"}
	config.Streams = stream.NewMemory() // The events of a key are lost when its grain moves.
	addr := flag.String("http", "127.0.0.1:0", "the address of the HTTP server")
	static := flag.String("static", "", "a directory of files to serve")
	stdin := flag.Bool("stdin", false, "end when the standard input closes")
	isTrips := flag.Bool("trips", false, "run the application of package trips")
	files := flag.String("files", "", "a directory that all silos share; it adds the stores of package filestorage")
	flag.StringVar(&config.DataDir, "data", "", "the data directory")
	flag.StringVar(&config.Listen, "listen", "", "the address of the silo, if it is not alone")
	flag.StringVar(&config.Join, "join", "", "the addresses of other silos")
	flag.Parse()

	if *isTrips {
		config.Grains, config.Rules = trips.Grains(), trips.Rules()
	}

	if *files != "" {
		config.Files = silo.FilesIn(*files)
		config.Grains = slices.Concat(config.Grains, filestorage.Grains())
		config.Rules = append(config.Rules, rules.Read(filestorage.Photos, unlessBanned), rules.Write(filestorage.Photos, unlessBanned))
	}

	if *stdin {
		go func() {
			_, _ = io.Copy(io.Discard, os.Stdin) // An error is an end too.
			os.Exit(0)
		}()
	}

	s, err := silo.Start(context.Background(), config)
	if err != nil {
		log.Fatal(err)
	}

	listener, err := net.Listen("tcp", *addr)
	if err != nil {
		log.Fatal(err)
	}

	fmt.Printf("http://%s\n%s\n", listener.Addr(), s.Addr())
	log.Fatal(http.Serve(listener, site.Handler(s, *static)))
}
