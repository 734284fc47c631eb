package growth

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/martinelli-go/martinelli/integration/bench/internal/growth/things"
	"github.com/martinelli-go/martinelli/integration/internal/rig"
)

// statesPerTxn is how many states are created in one transaction.
const statesPerTxn = 500

// states gives one silo n transactional states on a disk, and then changes random ones. It measures the time of a change,
// the size of the data directory, and the share of the time in which the silo writes a snapshot. For that share it looks for
// a temporary file every 10 ms.
func (p plan) states(ctx context.Context, n int, results string, take note) (err error) {
	dir, err := os.MkdirTemp(results, "data-") // not in the system's directory for temporary files: that may be memory
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()

	t, err := startCluster(ctx, dir)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, t.shutDown()) }()

	if err := rig.Each(ctx, (n+statesPerTxn-1)/statesPerTxn, atOnce, func(ctx context.Context, i int) error {
		return things.GetCell(t.Silos[0], things.Key(i*statesPerTxn)).Fill(ctx, min(statesPerTxn, int64(n-i*statesPerTxn)))
	}); err != nil {
		return fmt.Errorf("make the states: %w", err)
	}

	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	over := time.Now().Add(p.load)
	var writing, looks int
	watched := make(chan struct{})
	go func() {
		defer close(watched)

		for tick := time.NewTicker(10 * time.Millisecond); time.Now().Before(over); <-tick.C {
			looks++
			if unfinished(filepath.Join(t.Configs[0].DataDir, "log", "snapshots")) {
				writing++
			}
		}
	}()

	began := time.Now()
	changes := 0
	for ; time.Now().Before(over); changes += atOnce * 10 {
		if err := rig.Each(ctx, atOnce*10, atOnce, func(ctx context.Context, _ int) error {
			return things.GetCell(t.Silos[0], things.Key(rand.IntN(n))).Set(ctx, rand.Int64())
		}); err != nil {
			return fmt.Errorf("change the states: %w", err)
		}
	}

	take("a change of a state, µs", flat, time.Since(began).Seconds()*1e6/float64(changes))
	<-watched
	take("time in which the silo writes a snapshot, %", share, 100*float64(writing)/float64(looks))
	size, err := bytesIn(dir)
	if err != nil {
		return err
	}

	take("the data directory, MB", grows, float64(size)/1e6)
	return nil
}

// unfinished reports whether a snapshot is being written.
func unfinished(dir string) bool {
	entries, _ := os.ReadDir(dir) // there is none before the first
	for _, e := range entries {
		if strings.HasSuffix(e.Name(), ".tmp") {
			return true
		}
	}

	return false
}

func bytesIn(dir string) (sum int64, err error) {
	return sum, filepath.WalkDir(dir, func(_ string, e fs.DirEntry, err error) error {
		if errors.Is(err, fs.ErrNotExist) {
			return nil // files come and go
		}
		if err != nil || e.IsDir() {
			return err
		}

		info, err := e.Info()
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}

		if err == nil {
			sum += info.Size()
		}

		return err
	})
}
