package regions

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/integration/simulate/internal/linked"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/model"
)

// These checks run when the faults and the workloads have ended. So nothing changes the writes and the tokens any more.

// patience is how long the engine may take for anything then. A repair that has failed is repeated after a minute.
const patience = 3 * time.Minute

// eventually repeats a check until it succeeds. The checker fails if that takes longer than patience.
func (w *world) eventually(checker string, check func(context.Context) error) {
	for began := time.Now(); ; time.Sleep(100*time.Millisecond + time.Since(began)/5) {
		last := time.Since(began) > patience

		ctx, cancel := context.WithTimeout(context.Background(), patience)
		err := check(ctx)
		cancel()

		if err == nil {
			return
		}
		if last {
			w.Fail(checker, "after %v without faults: %v", patience, err)
		}
	}
}

// checkRecovery waits until the links work, and then reads all variables in all regions.
func (w *world) checkRecovery() {
	w.eventually("links", func(context.Context) error { return w.checkLinks() })

	var survivors []*write
	w.eventually("regions", func(context.Context) (err error) {
		survivors, err = w.survivors()
		return err
	})

	// A status is up to a tick old, and a deletion has no note. So one may still be on its way.
	w.eventually("regions", func(context.Context) error { return w.checkVectors() })

	w.Note("=== the regions have the same writes")
	for _, c := range w.current() {
		w.checkVariables(c, survivors)
	}

	w.checkPins()
	w.checkPinsAfterRestart()
	w.checkForms(survivors)
	w.checkTokens()

	w.eventually("links", func(context.Context) error { return w.checkLogs() })
}

// checkReady returns an error unless all silos of a cluster serve, and pass the readiness probe.
func checkReady(c *linked.Cluster) error {
	if !c.CalmSince(time.Now()) {
		return fmt.Errorf("a silo of %s does not serve", c.ID)
	}

	for _, p := range c.Serving() {
		err := p.Regions.Unready()
		if err != nil {
			return fmt.Errorf("%v is not ready: %w", p.Run, err)
		}
	}

	return nil
}

// checkLinks returns an error unless each region is ready, and its status shows that it has all writes of each other.
func (w *world) checkLinks() error {
	for _, c := range w.current() {
		err := checkReady(c)
		if err != nil {
			return err
		}

		for _, link := range c.Leader().Regions.Report().Links {
			want := "works"
			if !w.Region(link.Region).Cluster().Alive() {
				want = "removed"
			}

			if link.State != want || link.Behind > 0 {
				return fmt.Errorf("in %s, the link from %s is %s, and %d entries behind. %s", c.ID, link.Region, link.State, link.Behind, link.Problem)
			}
		}
	}

	return nil
}

// checkVectors returns an error unless all regions have applied the same entries.
func (w *world) checkVectors() error {
	for _, c := range w.current() {
		for _, other := range w.current() {
			ours := c.Ledger().Region()
			theirs := other.Ledger().Region()

			if !ours.Has().Covers(theirs.Has()) {
				return fmt.Errorf("%s has %s, and %s has %s", c.ID, linked.Describe(ours.Has()), other.ID, linked.Describe(theirs.Has()))
			}
		}
	}

	return nil
}

// checkLogs returns an error if a region keeps entries for others, although all have them.
func (w *world) checkLogs() error {
	for _, c := range w.current() {
		if region := c.Ledger().Region(); region.LogBytes > 0 || region.Stage.Sender != "" {
			return fmt.Errorf("%s keeps %d bytes in its log, and %d pieces of a transfer", c.ID, region.LogBytes, region.Stage.Pieces())
		}
	}

	return nil
}

// survivors returns the writes that any remaining region has, without the pins. The error says that another region lacks one.
func (w *world) survivors() (all []*write, _ error) {
	clusters := w.current()

	w.mu.Lock()
	defer w.mu.Unlock()

	for _, wr := range w.writes {
		owner := slices.IndexFunc(clusters, func(c *linked.Cluster) bool { return w.histories[c].has(wr) })
		if wr.isPin || owner < 0 {
			continue
		}

		for _, c := range clusters {
			if !w.histories[c].has(wr) {
				return nil, fmt.Errorf("%s lacks %v, which %s has", c.ID, wr, clusters[owner].ID)
			}
		}
		all = append(all, wr)
	}

	return all, nil
}

// atAnySilo returns a check that runs at one silo of a cluster. It is the same silo at each try, so that no other hides its state.
func atAnySilo(c *linked.Cluster, check func(context.Context, *linked.Process) error) func(context.Context) error {
	p := model.Pick(c.Serving()...)

	return func(ctx context.Context) error {
		err := check(ctx, p)
		if err != nil {
			return fmt.Errorf("at %v: %w", p.Run, err)
		}
		return nil
	}
}

// pickReaders returns one silo of each region. A check keeps them for all its attempts, so that no other silo hides their state.
func (w *world) pickReaders() (readers []*linked.Process) {
	for _, c := range w.current() {
		readers = append(readers, model.Pick(c.Serving()...))
	}

	return readers
}

// checkNotes returns an error unless a silo shows all notes of a write.
func (w *world) checkNotes(ctx context.Context, p *linked.Process, wr *write) error {
	for _, note := range wr.notes {
		shown, err := w.shows(ctx, p, wr, note)
		if err != nil {
			return err
		}
		if !shown {
			return fmt.Errorf("%v lacks %v", note, wr)
		}
	}

	return nil
}

// checkVariables checks that the variables of a region show exactly the writes that have survived.
func (w *world) checkVariables(c *linked.Cluster, survivors []*write) {
	for _, wr := range survivors {
		w.eventually("regions", atAnySilo(c, func(ctx context.Context, p *linked.Process) error { return w.checkNotes(ctx, p, wr) }))
	}

	want := boardOf(survivors)
	w.eventually("regions", atAnySilo(c, func(ctx context.Context, p *linked.Process) error {
		got, err := w.readBoard(ctx, p)
		if err == nil && !got.equals(want) {
			return fmt.Errorf("a read shows %v, instead of %v", got, want)
		}
		return err
	}))

	for _, d := range w.diaryList {
		w.eventually("deletion", atAnySilo(c, func(ctx context.Context, p *linked.Process) error { return w.checkFinalDiary(ctx, p, d, survivors) }))
	}
}

func (w *world) checkPins() {
	for _, wr := range w.writes {
		if wr.isPin {
			readers := w.pickReaders()
			w.eventually("repair", func(ctx context.Context) error { return w.checkPin(ctx, readers, wr) })
		}
	}
}

// checkPinsAfterRestart restarts a silo of each cluster that has lost a disk. Its replay of the ledger may bring lost pins back.
func (w *world) checkPinsAfterRestart() {
	damaged := slices.DeleteFunc(w.current(), func(c *linked.Cluster) bool { return !c.Damaged() })
	if len(damaged) == 0 || !w.Plan.On("pins") {
		return
	}

	for _, c := range damaged {
		model.Pick(c.Serving()...).Crash()
	}

	w.eventually("links", func(context.Context) error { return w.checkLinks() })
	w.checkPins()
}

// checkPin checks that all regions show a pin if any does, or if any has taken it and has lost no replica.
func (w *world) checkPin(ctx context.Context, readers []*linked.Process, wr *write) error {
	var having, lacking []string

	for _, p := range readers {
		c := p.Cluster

		shown, err := w.shows(ctx, p, wr, wr.notes[0])
		if err != nil {
			return err
		}

		w.mu.Lock()
		mustHave := w.histories[c].has(wr) && !w.mayLackPins(c)
		w.mu.Unlock()

		if shown || mustHave {
			having = append(having, c.ID)
		}
		if !shown {
			lacking = append(lacking, c.ID)
		}
	}

	if len(having) > 0 && len(lacking) > 0 {
		return fmt.Errorf("the pin of %v has reached %v, but %v lack it", wr, having, lacking)
	}

	return nil
}

// checkForms checks that all regions show the same winners.
func (w *world) checkForms(survivors []*write) {
	for _, f := range w.forms {
		readers := w.pickReaders()

		w.eventually("last-writer", func(ctx context.Context) error {
			var values []formValue
			for _, p := range readers {
				got, err := w.readForm(ctx, p, f)
				if err != nil {
					return err
				}
				values = append(values, got)
			}

			if len(slices.Compact(slices.Clone(values))) > 1 {
				return fmt.Errorf("the regions show %s as %v", f.key, values)
			}

			return w.checkFinalForm(f, values[0], survivors)
		})
	}
}

// checkTokens brings the last token of each cluster to each region.
func (w *world) checkTokens() {
	checked := map[*linked.Cluster]bool{}

	for _, t := range slices.Backward(w.tokens) {
		if checked[t.write.origin] {
			continue
		}
		checked[t.write.origin] = true

		for _, c := range w.current() {
			w.eventually("tokens", atAnySilo(c, func(ctx context.Context, p *linked.Process) error { return w.checkFinalToken(ctx, p, t) }))
		}
	}
}
