package main

import (
	"context"
	"encoding/json"
	"fmt"
	"log"
	"net"
	"net/http"
	"os"
	"strings"

	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/integration/bench/text/internal/papers"
)

const siloRole = "silo"

// request has a silo type into a text. Without keystrokes, the silo answers with the text.
type request struct {
	Key                string
	Keystrokes, Length int
	Seed               uint64
}

// serve runs a silo, prints its URL for devices, and answers requests until its standard input ends.
func serve(addr, join, dir string) error {
	ctx := context.Background()
	s, err := silo.Start(ctx, silo.Config{Grains: papers.Grains(), Listen: addr, Join: join, DataDir: dir, Secret: "known to all who run this benchmark"})
	if err != nil {
		return err
	}
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return err
	}
	bearer := func(r *http.Request) (string, error) {
		return strings.TrimPrefix(r.Header.Get("Authorization"), "Bearer "), nil
	}
	go func() { log.Fatal(http.Serve(listener, s.Edges(bearer))) }() // until the process ends
	fmt.Printf("ws://%s\n", listener.Addr())
	for in, out := json.NewDecoder(os.Stdin), json.NewEncoder(os.Stdout); ; {
		var q request
		if err := in.Decode(&q); err != nil {
			return err
		}
		answer, err := q.answer(ctx, s)
		if err == nil {
			err = out.Encode(answer)
		}
		if err != nil {
			return err
		}
	}
}

func (q request) answer(ctx context.Context, s *silo.Silo) (string, error) {
	if q.Keystrokes == 0 {
		return papers.Texts.At(s, q.Key).Value(ctx)
	}
	return "", q.typeAt(ctx, s, nil)
}
