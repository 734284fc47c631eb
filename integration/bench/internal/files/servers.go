package files

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"sync/atomic"
	"time"

	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/files"
	"github.com/martinelli-go/martinelli/integration/internal/child"
)

// This file has the two servers that are compared, each in a child process: a silo that serves files by Silo.API, and a
// plain handler that writes and syncs one file.

// server serves an address until its process ends. It calls ready when it answers.
type server func(addr, dir string, ready func()) error

// role runs a server until its input ends. It answers each line with how many bytes its heap has grown at most.
func role(s server) child.Role {
	return func(ctx context.Context, p *child.Parent) error {
		debug.SetGCPercent(100)
		ctx, fail := context.WithCancelCause(ctx)
		defer fail(nil)

		var grown atomic.Int64
		watchHeap := func() {
			runtime.GC()
			before := heap()
			p.Tell("ready")

			for range time.Tick(5 * time.Millisecond) {
				grown.Store(max(grown.Load(), heap()-before))
			}
		}

		go func() { fail(s(p.Args[0], p.Args[1], func() { go watchHeap() })) }()
		for {
			if _, err := p.Hear(ctx); err != nil {
				return context.Cause(ctx)
			}
			p.Tell(fmt.Sprint(grown.Load()))
		}
	}
}

func heap() int64 {
	sample := []metrics.Sample{{Name: "/memory/classes/heap/objects:bytes"}}
	metrics.Read(sample)
	return int64(sample[0].Value.Uint64())
}

func serveSilo(addr, dir string, ready func()) error {
	films := files.Of("films", files.Limits{Size: 2 << 30})
	config := silo.Config{Grains: []grains.Kind{films.Kind()}, DataDir: filepath.Join(dir, "silo")}
	return silo.Serve(context.Background(), config, silo.HTTP{Addr: addr, Routes: func(s *silo.Silo, mux *http.ServeMux) {
		mux.Handle("/", s.API(func(*http.Request) (string, error) { return "ada", nil }, silo.APIConfig{Serve: []string{"films"}}))
		ready()
	}})
}

func servePlain(addr, dir string, ready func()) error {
	l, err := net.Listen("tcp", addr)
	if err != nil {
		return err
	}

	ready()
	path := filepath.Join(dir, "plain")
	return http.Serve(l, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var err error
		switch r.Method {
		case http.MethodPut:
			err = store(path, r.Body)
		case http.MethodDelete:
			err = os.Remove(path)
		default:
			http.ServeFile(w, r, path)
		}

		if err != nil {
			http.Error(w, err.Error(), http.StatusInternalServerError)
		}
	}))
}

func store(path string, content io.Reader) error {
	f, err := os.Create(path)
	if err != nil {
		return err
	}

	_, err = io.Copy(f, content)
	return errors.Join(err, f.Sync(), f.Close())
}
