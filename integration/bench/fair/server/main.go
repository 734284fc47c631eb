// Command server is a silo, or a client, of bench/fair. It builds in the last release too, with the tag last_release.
//
//	server silo ADDR JOIN DIR   a silo of a cluster, which refuses only the principal "banned"; each line of its input is a memory limit
//	server guarded              a silo in memory, with rules if the build has them
//	server call URL             a client; each line of its input says for how long to call, and is answered with the rate
//
// Each prints a line when it is ready, and ends with its input.
package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"log"
	"log/slog"
	"net"
	"net/http"
	"os"
	"runtime/debug"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/integration/internal/edges"
	"github.com/martinelli-go/martinelli/integration/sessions"
)

func main() {
	c := silo.Config{
		Grains: slices.Concat(sessions.Grains(func(context.Context, string) {}), edges.Grains()),
		Logger: slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelWarn})),
		Secret: "hooks and rules require one",
	}
	err := errors.New("the command bench/fair starts this one")
	switch args := os.Args[1:]; {
	case len(args) == 4 && args[0] == "silo":
		c.Listen, c.Join, c.DataDir = args[1], args[2], args[3]
		c.Authorize = func(_ context.Context, call grains.Call) error {
			if call.Principal == "banned" {
				return errors.New("it is banned")
			}
			return nil
		}
		err = serve(c)
	case len(args) == 1 && args[0] == "guarded":
		guard(&c)
		err = serve(c)
	case len(args) == 2 && args[0] == "call":
		err = call(args[1])
	}
	if err != nil {
		log.Fatal(err)
	}
}

// serve prints the URL of the silo's sessions. The token is the principal.
func serve(c silo.Config) error {
	s, err := silo.Start(context.Background(), c)
	if err != nil {
		return err
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return err
	}
	go func() { // until the process ends
		log.Fatal(http.Serve(l, s.Edges(func(r *http.Request) (string, error) {
			return strings.TrimPrefix(r.Header.Get("Authorization"), "Bearer "), nil
		})))
	}()
	go func() { log.Fatal(<-s.Failed()) }()
	fmt.Println("ws://" + l.Addr().String())
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		limit, err := strconv.ParseInt(lines.Text(), 10, 64)
		if err != nil {
			return err
		}
		debug.SetMemoryLimit(limit)
		fmt.Println("ok")
	}
	return nil
}

// callers is how many calls are on their way. Each caller has a desk, and the principal "ada" owns those.
const callers, owner = 64, "ada"

func call(url string) error {
	ctx := context.Background()
	c, err := cluster.Connect(ctx, cluster.Config{Silos: url, Token: func(context.Context) (string, error) { return owner, nil }})
	if err != nil {
		return err
	}
	defer c.Close()
	_, err = sessions.GetDesk(c, callers).Echo(ctx, nil)
	if refused := err != nil; refused != guarded {
		return fmt.Errorf("the call of another's desk has ended with %v", err)
	}
	fmt.Println("ready")
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		d, err := time.ParseDuration(lines.Text())
		if err != nil {
			return err
		}
		var calls atomic.Int64
		var all sync.WaitGroup
		errs, began := make([]error, callers), time.Now()
		for i := range callers {
			all.Go(func() {
				for desk, b := sessions.GetDesk(c, int64(i)), make([]byte, 32); errs[i] == nil && time.Since(began) < d; calls.Add(1) {
					_, errs[i] = desk.Echo(ctx, b)
				}
			})
		}
		all.Wait()
		if err := errors.Join(errs...); err != nil {
			return err
		}
		fmt.Println(float64(calls.Load()) / time.Since(began).Seconds())
	}
	return nil
}
