package main

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/integration/internal/report"
)

// This step of bench disk checks that deleted states give back their disk space and memory.
//
// The silos with 10⁶ wallets get as many more, which are then deleted. Logs and snapshots are only
// replaced while a cluster is in use, and their size goes up and down. So before and after, each of 20 rounds makes and deletes
// the same 25,000 wallets. The mean of the last 10 counts. Memory is what is alive on the heaps, and a linked file counts once.
const (
	useRounds  = 20
	useWallets = 25_000
)

// footprint is the bytes that all silos take.
type footprint struct{ disk, heap float64 }

func (g *grown) deletions(ctx context.Context, r *report.Report) error {
	before, err := g.inUse(ctx)
	if err != nil {
		return err
	}
	if err := g.makeAndDelete(ctx, g.wallets); err != nil {
		return err
	}

	after, err := g.inUse(ctx)
	if err != nil {
		return err
	}

	r.Figure("disk of a silo before the deletions, MB", before.disk/silos/1e6)
	r.Figure("heap of a silo before the deletions, MB", before.heap/silos/1e6)
	r.AtMost("as many states made and deleted: disk ÷ before", after.disk/before.disk, 1.1)
	r.AtMost("as many states made and deleted: memory ÷ before", after.heap/before.heap, 1.1)

	return nil
}

func (g *grown) makeAndDelete(ctx context.Context, n int) error {
	made, err := g.write(ctx, g.wallets, g.wallets+n, nil)
	if err == nil {
		_, err = g.write(ctx, g.wallets, g.wallets+n, made)
	}
	return err
}

// inUse returns the mean footprint of the silos while they keep making and deleting wallets.
func (g *grown) inUse(ctx context.Context) (mean footprint, _ error) {
	const counted = useRounds / 2
	for round := range useRounds {
		if err := g.makeAndDelete(ctx, useWallets); err != nil {
			return mean, err
		}
		if round < useRounds-counted {
			continue
		}

		for _, s := range g.Silos {
			var heap float64
			if err := s.AskJSON(ctx, "heap", &heap, time.Minute); err != nil {
				return mean, err
			}
			mean.heap += heap / counted
		}

		disk, err := bytesUnder(g.Dir)
		mean.disk += float64(disk) / counted
		if err != nil {
			return mean, err
		}
	}

	return mean, nil
}

// liveHeap answers any request with the bytes that are alive on the heap.
func liveHeap(context.Context, string) (uint64, error) {
	var m runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&m)
	return m.HeapAlloc, nil
}

func bytesUnder(dir string) (sum int64, _ error) {
	var seen []fs.FileInfo
	err := filepath.Walk(dir, func(_ string, file fs.FileInfo, err error) error {
		if errors.Is(err, fs.ErrNotExist) { // the silos run
			return nil
		}

		if err == nil && !slices.ContainsFunc(seen, func(other fs.FileInfo) bool { return os.SameFile(file, other) }) {
			seen, sum = append(seen, file), sum+file.Size()
		}

		return err
	})

	return sum, err
}
