// Command board serves the task board of package samples/board: one silo, and the page. "make demo-board" builds and runs it.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/signal"
	"path/filepath"
	"syscall"
	"time"

	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/samples/board"
)

func main() {
	addr := flag.String("http", "127.0.0.1:8080", "the `address` of the page. There is no login, so keep it on this machine")
	data := flag.String("data", "bin/board-data", "the `directory` that keeps the boards")
	page := flag.String("page", "samples/board/web/dist", "the `directory` of the built page")
	flag.Parse()

	if flag.NArg() > 0 {
		flag.Usage()
		os.Exit(2)
	}

	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := serve(ctx, *addr, *data, *page)
	stop()

	if err != nil {
		fmt.Fprintln(os.Stderr, "board:", err)
		os.Exit(1)
	}
}

func serve(ctx context.Context, addr, data, page string) error {
	if _, err := os.Stat(filepath.Join(page, "index.html")); err != nil {
		return fmt.Errorf("%w. Run make board-page", err)
	}

	l, err := net.Listen("tcp", addr)
	if err != nil {
		return fmt.Errorf("%w. Choose another address with --http", err)
	}
	defer l.Close()

	s, err := silo.Start(ctx, silo.Config{
		Grains: board.Grains(fakePayments{}), Rules: board.Rules(), Friends: &silo.Friends{Grant: grant}, DataDir: data,
	})
	if err != nil {
		return err
	}

	server := &http.Server{Handler: newSite(s, page), ReadHeaderTimeout: 10 * time.Second}
	serveErr := make(chan error, 1) // buffered for the single result of Serve
	go func() { serveErr <- server.Serve(l) }()
	fmt.Printf("open http://%s\n", l.Addr())

	select {
	case err = <-serveErr:
	case <-ctx.Done():
	}

	stopCtx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 10*time.Second)
	defer cancel()

	return errors.Join(err, server.Close(), s.Stop(stopCtx))
}
