package ledgers

import (
	"errors"
	"slices"

	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/ledgers/bank"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/model"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// This file models what the packages backups and restore of cluster/silo/internal do with ledgers.

func emptyLedgers(w *world, layout view.Ledgers) (all []*commit.Ledger) {
	for number := range 1 + layout.Count {
		all = append(all, commit.NewLedger(w.ledgerConfig(number)))
	}

	return all
}

// backUp merges all ledgers as they are now into one.
func (c *cluster) backUp() *commit.Ledger {
	c.logs.Lock()
	defer c.logs.Unlock()

	var copies []*commit.Ledger
	for _, g := range c.groups {
		copies = append(copies, c.w.restoreLedger(g.number, c.w.snapshotOf(g.reference)))
	}

	if err := errors.Join(copies[0].Absorb(copies[1:]), copies[0].Halted()); err != nil {
		c.w.Fail("backups", "cannot merge the ledgers: %v", err)
	}

	return c.w.restoreLedger(0, c.w.snapshotOf(copies[0]))
}

// restore ends the cluster at once, and starts one with another number of ledgers from a backup of that moment.
func (w *world) restore() {
	if !w.restoring.TryLock() {
		return
	}
	defer w.restoring.Unlock()

	old := w.cluster.Load()
	nodes := old.nodes()
	old.logs.Lock()
	old.end()
	old.logs.Unlock()
	for _, n := range nodes {
		n.kill()
	}

	layout := view.Ledgers{Count: model.Pick(0, 2, 3, 4), Replicas: replicasPerLedger}
	layout.Whole = layout.Count > 0
	w.Note("* the cluster is restored with %v", layout)

	merged := old.backUp()
	merged.SkipClients(1 << 40)
	ledgers := []*commit.Ledger{merged}
	if layout.Count > 0 {
		ledgerOf := commit.Router{Ledgers: layout.Count, Whole: true, Of: layout.Of}.LedgerOf
		for number := 1; number <= layout.Count; number++ {
			ledgers = append(ledgers, merged.Part(number, ledgerOf))
		}
		merged.Shed(ledgerOf)
	}

	w.bootstrap(layout, ledgers)
	w.cluster.Load().lagging.Store(true)
}

// contents is what the ledgers hold at one moment.
type contents struct {
	tick         int64 // before that moment
	books        map[string][]int64
	durableCalls map[int64]int // by the id of the transaction
	coins        int64
	variables    *variables
}

// readContents takes a backup, and decodes it.
func (w *world) readContents() *contents {
	found := &contents{tick: w.Tick(), books: map[string][]int64{}, durableCalls: map[int64]int{}, variables: newVariables(w)}

	// A cluster that has ended may lack what its successor has acknowledged.
	c := w.cluster.Load()
	ledger := c.backUp()
	if c.life.Err() != nil {
		return nil
	}

	var problems []error
	err := ledger.Scan(commit.Range{}, func(state commit.Write) bool {
		problems = append(problems, found.add(state))
		return true
	})
	if err := errors.Join(slices.Concat(problems, []error{err})...); err != nil {
		w.Fail("backups", "cannot read the states: %v", err)
	}
	found.variables.drain(ledger)

	return found
}

func (c *contents) add(state commit.Write) error {
	switch {
	case state.Key.State == wire.ReminderState:
		return c.addDurableCalls(state.Value)
	case state.Key.Grain.Kind() == "bank.Purse":
		coins, err := wire.IntCodec[int64]().Decode(state.Value)
		c.coins += coins
		return err
	}

	book, err := decodeBook(state.Value)
	c.books[state.Key.Grain.Key()] = book.IDs

	return err
}

// decodeBook uses the codec of the method that returns a book, because generated code exports no other.
func decodeBook(stored []byte) (bank.Book, error) {
	for _, method := range bank.AccountMethods() {
		if read, ok := method.(*wire.Method[struct{}, bank.Book]); ok {
			return read.Result.Decode(stored)
		}
	}

	return bank.Book{}, errors.New("no method returns a book")
}

func (c *contents) addDurableCalls(stored []byte) error {
	calls, err := wire.ReminderCodec.Decode(stored)
	if err != nil {
		return err
	}

	for _, call := range calls {
		id, err := wire.IntCodec[int64]().Decode(call.Args)
		if err != nil {
			return err
		}
		c.durableCalls[id]++
	}

	return nil
}
