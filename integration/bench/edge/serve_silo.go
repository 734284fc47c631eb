package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"runtime/pprof"
	"strings"

	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/integration/bench/edge/internal/things"
	"github.com/martinelli-go/martinelli/integration/internal/child"
)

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

// serveSilo runs a silo and its HTTPS server. The first silo of join has all tills.
func serveSilo(ctx context.Context, addr, join, dir string, stdin io.Reader, stdout io.Writer) (err error) {
	c := silo.Config{
		Grains: things.Grains(), Listen: addr, Join: join, DataDir: filepath.Join(dir, strings.ReplaceAll(addr, ":", "-")),
		Logger: slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelWarn})), Friends: &silo.Friends{},
	}
	if strings.HasPrefix(join, addr+",") {
		c.Labels = map[string]string{things.Label: "yes"}
	}
	s, err := silo.Start(ctx, c)
	if err != nil {
		return err
	}
	defer func() {
		bounded, cancel := context.WithTimeout(context.WithoutCancel(ctx), child.StopWithin/2)
		defer cancel()
		err = errors.Join(err, s.Stop(bounded))
	}()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return err
	}
	mux := http.NewServeMux()
	mux.Handle("/edge", s.Edges(bearer))
	mux.Handle("/", site(filepath.Join(dir, siteDir)))
	server := &http.Server{Handler: mux}
	defer server.Close()
	go func() { // until Close
		fmt.Fprintln(os.Stderr, server.ServeTLS(listener, filepath.Join(dir, certFile), filepath.Join(dir, keyFile)))
	}()
	fmt.Fprintln(stdout, listener.Addr())
	return answerAll(ctx, stdin, stdout, func(ctx context.Context, r siloRequest) (int64, error) {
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
			return liveHeap(r.Heap)
		case r.Metric != "":
			sample := []metrics.Sample{{Name: r.Metric}}
			metrics.Read(sample)
			return int64(sample[0].Value.Uint64()), nil
		}
		return 0, errors.New("an empty request")
	})
}

// bearer believes everybody: the token is the principal.
func bearer(r *http.Request) (string, error) {
	return strings.TrimPrefix(r.Header.Get("Authorization"), "Bearer "), nil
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

func liveHeap(profile string) (int64, error) {
	f, err := os.Create(profile)
	if err != nil {
		return 0, err
	}
	runtime.GC()
	runtime.GC() // the second empties pools
	err = errors.Join(pprof.Lookup("heap").WriteTo(f, 0), f.Close())
	debug.FreeOSMemory()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc), err
}
