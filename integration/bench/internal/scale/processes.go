package scale

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/cluster/overlay"
	"github.com/martinelli-go/martinelli/integration/bench/internal/trial"
	"github.com/martinelli-go/martinelli/integration/internal/child"
	"github.com/martinelli-go/martinelli/integration/internal/report"
	"github.com/martinelli-go/martinelli/integration/internal/stats"
)

// This file has the part processes. It starts 64 real processes that each run one overlay node, and measures the time until
// they are connected, and their peak memory while all broadcast.

// members are processes of the program in the directory member.
type members []*child.Process

// status is what a member answers.
type status struct {
	overlay.Report
	Delivered int
}

func (m members) ask(ctx context.Context, order string) ([]status, error) {
	all := make([]status, len(m))
	for i, p := range m {
		line, err := p.Ask(ctx, order, 30*time.Second)
		if err == nil {
			err = json.Unmarshal([]byte(line), &all[i])
		}

		if err != nil {
			return nil, err
		}
	}

	return all, nil
}

// await waits until the members are connected, and each has delivered that many broadcasts. It gives up after patience.
func (m members) await(ctx context.Context, delivered int) (bool, error) {
	for began := time.Now(); time.Since(began) < patience; time.Sleep(50 * time.Millisecond) {
		all, err := m.ask(ctx, "status")
		if err != nil {
			return false, err
		}

		var reports []overlay.Report
		for _, s := range all {
			reports = append(reports, s.Report)
		}

		if trial.Connected(reports) && !slices.ContainsFunc(all, func(s status) bool { return s.Delivered != delivered }) {
			return true, nil
		}
	}

	return false, nil
}

func (b *bench) processes(ctx context.Context) (err error) {
	n, seconds := 64, 70 // longer than Retain, so that the logs are full
	if b.Short {
		n = 8
		seconds = 1
	}

	b.Say("processes: %d members", n)
	exe := filepath.Join(b.Dir, "member.exe")
	if err := child.Build(ctx, "", "github.com/martinelli-go/martinelli/integration/bench/internal/scale/member", exe); err != nil {
		return err
	}

	var m members
	defer func() {
		for _, p := range m {
			err = errors.Join(err, p.Stop())
		}
	}()

	began := time.Now()
	var contact []string
	for range n {
		p, err := child.SpawnProgram(ctx, exe, contact...)
		if err != nil {
			return err
		}

		m = append(m, p)
		contact = []string{m[0].Ready}
	}

	if _, err := m[n-1:].ask(ctx, "broadcast"); err != nil {
		return err
	}

	formed, err := m.await(ctx, 1)
	if err != nil {
		return err
	}

	took := time.Since(began)
	if !formed {
		return fmt.Errorf("the processes are not connected after %v", took)
	}

	b.Beside(report.Inserts(9), fmt.Sprintf("%d processes: time until formed", n), float64(took), 1.3)

	for range seconds {
		if _, err := m.ask(ctx, "broadcast"); err != nil {
			return err
		}
		time.Sleep(time.Second)
	}

	if reached, err := m.await(ctx, 1+n*seconds); err != nil {
		return err
	} else if !reached {
		return errors.New("some broadcasts did not reach all processes")
	}

	var peaks []float64
	for _, p := range m {
		_, mebibytes := p.Memory()
		peaks = append(peaks, mebibytes*(1<<20)/1e6)
	}

	if slices.Min(peaks) == 0 {
		return errors.New("this system does not tell the memory of a process: use Linux")
	}

	b.Sections = append(b.Sections, &report.Section{
		Title:   "Processes that run nothing but HyParView, on loopback",
		Columns: report.Row{"processes", "s until formed", "median peak MB", "greatest peak MB"},
		Rows:    []report.Row{{n, report.Number(took.Seconds()), report.Number(stats.Median(peaks)), report.Number(slices.Max(peaks))}},
		Notes: []string{"Formed: from the start of the first process until all are connected and have a broadcast of the last.",
			fmt.Sprintf("Memory is resident, after each process has broadcast 100 bytes once a second for %d s.", seconds)},
	})

	b.AtMost(fmt.Sprintf("%d processes: MB resident, the greatest peak", n), slices.Max(peaks), 20)
	return nil
}
