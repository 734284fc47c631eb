package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/martinelli-go/martinelli/cluster"
)

// A PodDisruptionBudget counts ready pods, and knows nothing about the Raft quorum. A silo is ready before it becomes a Raft
// voter, and a voter whose pod was removed by scaling down is not counted at all. So the budget also covers one pod that is not a
// silo: the guard, which is ready only while the cluster is healthy. While it is not ready, it uses up the budget, and no silo
// can be evicted. The silos stay ready, and get requests.

// runGuard serves the guard's probe until the process is ended.
func runGuard(addr string, c cluster.Config) error {
	mux := http.NewServeMux()
	mux.Handle("GET /readyz", guard(c))

	server := &http.Server{Addr: addr, Handler: mux, ReadHeaderTimeout: 10 * time.Second}
	return server.ListenAndServe()
}

// guard answers 200 if siloctl status would report a healthy cluster, and otherwise 503 with the reasons.
func guard(c cluster.Config) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if err := checkHealth(r.Context(), c); err != nil {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
			return
		}

		fmt.Fprintln(w, "ok")
	}
}

func checkHealth(ctx context.Context, c cluster.Config) error {
	report, err := cluster.Inspect(ctx, c, cluster.Inspection{})
	if err != nil {
		return err
	}
	if !report.Healthy() {
		return errors.New(strings.Join(report.Problems, "\n"))
	}

	return nil
}
