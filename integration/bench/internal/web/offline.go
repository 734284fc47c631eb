package web

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"

	"github.com/martinelli-go/martinelli/codegen/wasm"
	"github.com/martinelli-go/martinelli/integration/internal/child"
)

// This file has two parts about the offline node, the edge node in WebAssembly that the TypeScript client runs in a worker.
// node measures its size, and tabs checks it in a browser.

// bytesBeforeQueries is the offline node with brotli at deb6debc, which had neither queries nor local views.
const bytesBeforeQueries = 1_295_000

// node weighs the offline node for the application of the page of bench edge. It is built and compressed as wasmc -worker does.
func (r *run) node(ctx context.Context) error {
	if err := wasm.BuildWorker(ctx, []string{filepath.Join(r.Root, "integration/bench/internal/edge/things")}, r.Dir); err != nil {
		return err
	}

	program, err := os.ReadFile(filepath.Join(r.Dir, wasm.Program))
	if err != nil {
		return err
	}

	packed := float64(len(wasm.Compress(program, 11)))
	r.Figure("offline node, KB with brotli", packed/1000)
	r.Figure("offline node, times its size before there were queries (goal: 1.06)", packed/bytesBeforeQueries)

	return nil
}

// tabs runs the scenes of cluster/web/test/browser/bars.ts in Chromium, or with TEST_BROWSER=firefox in Firefox.
func (r *run) tabs(ctx context.Context) error {
	if err := child.Build(ctx, r.Root, "./integration/internal/web/server", "bin/web-server"); err != nil {
		return err
	}

	web := filepath.Join(r.Root, "cluster/web")
	if _, err := child.Run(ctx, web, "npm", "run", "build:browser"); err != nil {
		return err
	}

	result, err := child.Run(ctx, web, "node", "--no-warnings", "build/browser/bench.js")
	if err != nil {
		return err
	}

	var seen struct{ Painted, Made, Arrived float64 }
	if err := json.Unmarshal([]byte(result.Output), &seen); err != nil || seen.Made == 0 {
		return fmt.Errorf("the script has printed no figures: %s", result.Output)
	}

	r.AtLeast("values painted while the server holds the node back", seen.Painted, 1)
	r.Require("changes that arrive from three offline tabs, one killed", seen.Arrived, fmt.Sprint("= ", seen.Made), seen.Arrived == seen.Made)
	return nil
}
