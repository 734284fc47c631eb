package edge

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"runtime/metrics"
	"strings"

	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/integration/bench/internal/edge/things"
	"github.com/martinelli-go/martinelli/integration/internal/child"
	"github.com/martinelli-go/martinelli/integration/internal/report"
	"github.com/martinelli-go/martinelli/integration/internal/rig"
)

// This file is the child process of each silo. It serves devices and the page over HTTPS. On the parent's request it also
// writes variables, waits for their contents, and reports its memory.

// siloRequest is what a silo does for its parent. One field is set.
type siloRequest struct {
	Fill    *filling
	Edit    *edit
	Await   *contents
	Entry   string // answers when the first of Maps has the key of this element
	Counter *int64 // answers with the value of this key of Counters
	Heap    string // the file for a heap profile; returns garbage to the system, and answers with the bytes that live
	Metric  string // answers with this value of package runtime/metrics
}

// serveSilo runs a silo. Its last argument is the directory that all silos share. The first silo of Join has all tills.
func serveSilo(ctx context.Context, p *child.Parent) error {
	addr := p.Args[0]
	join := p.Args[1]
	shared := p.Args[3]
	c := silo.Config{Grains: things.Grains(), Logger: p.Logger(slog.LevelWarn), Friends: &silo.Friends{}}
	if strings.HasPrefix(join, addr+",") {
		c.Labels = map[string]string{things.Label: "yes"}
	}

	return rig.Serve(ctx, p, c, func(ctx context.Context, s *silo.Silo) error { return serveRequests(ctx, p, s, shared) })
}

// serveRequests runs the HTTPS server of a silo, and answers its parent.
func serveRequests(ctx context.Context, p *child.Parent, s *silo.Silo, dir string) error {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return err
	}

	mux := http.NewServeMux()
	mux.Handle("/edge", s.Edges(rig.Bearer))
	mux.Handle("/", site(filepath.Join(dir, siteDir)))
	server := &http.Server{Handler: mux}
	defer server.Close()

	go func() { // until Close
		fmt.Fprintln(os.Stderr, server.ServeTLS(listener, filepath.Join(dir, certFile), filepath.Join(dir, keyFile)))
	}()
	p.Tell(listener.Addr().String())

	return child.Answer(ctx, p, func(ctx context.Context, r siloRequest) (int64, error) {
		switch {
		case r.Fill != nil:
			return 0, r.Fill.write(ctx, s)
		case r.Edit != nil:
			return 0, r.Edit.write(ctx, s)
		case r.Await != nil:
			return 0, r.Await.await(ctx, s)
		case r.Entry != "":
			return 0, awaitEntry(ctx, s, r.Entry)
		case r.Counter != nil:
			return things.Counters.At(s, *r.Counter).Value(ctx)
		case r.Heap != "":
			return report.ProfileHeap(r.Heap)
		case r.Metric != "":
			sample := []metrics.Sample{{Name: r.Metric}}
			metrics.Read(sample)
			return int64(sample[0].Value.Uint64()), nil
		}

		return 0, errors.New("an empty request")
	})
}

// site serves a directory whose files are all compressed with brotli.
func site(dir string) http.HandlerFunc {
	types := map[string]string{"/index.html": "text/html", "/wasm_exec.js": "text/javascript", "/main.wasm": "application/wasm"}
	return func(w http.ResponseWriter, r *http.Request) {
		kind, known := types[r.URL.Path]
		if !known {
			http.NotFound(w, r)
			return
		}

		b, err := os.ReadFile(filepath.Join(dir, r.URL.Path))
		if err != nil {
			http.NotFound(w, r)
			return
		}

		w.Header().Set("Content-Type", kind)
		w.Header().Set("Content-Encoding", "br")
		_, _ = w.Write(b) // the browser may have gone
	}
}
