package interpreter

import (
	"context"
	"time"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/stream"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/txn"
)

// Key names a grain of one run. Grains with the same Home are on the same silo.
type Key struct {
	Home  string
	Run   int64
	Index int64
}

// Request is the argument of each method that runs steps.
type Request struct {
	Run        int
	Invocation int
	At         time.Time
	Padding    []byte
}

// Reply is the result of a method or a transaction.
type Reply struct {
	Step    int
	At      time.Time
	Padding []byte
}

// Entry is an event of a worker's journal.
type Entry struct {
	Step int
	At   time.Time
}

// History is the state of a worker's journal. It has the step of each entry, and the time zone that Fold has seen.
type History struct {
	Steps, ZoneOffsets []int
}

// Fold implements grains.Folded.
func (h History) Fold(e Entry) History {
	return History{Steps: with(h.Steps, e.Step), ZoneOffsets: with(h.ZoneOffsets, zoneOffset(e.At))}
}

// Stored is all that a worker has stored.
type Stored struct {
	Added, Saved []int
	History      History
}

var (
	// Counters has one variable per step of a run. The key's Index is the step.
	Counters = variable.By[Key](variable.Counter("program-counters"))
	// Events has the events to which workers subscribe.
	Events = stream.By[Key](stream.Of[Request]("program-events"))
	// Errand runs the body of a StartSaga step.
	Errand = txn.Saga("program-errand", txn.Call(runErrand, nil))

	requestValue = grains.NewValue[string]("program.request")
)

// Worker is a grain of a program. Most of its methods differ only in their directives.
type Worker interface {
	grains.Keyed[Key]
	Plain(ctx context.Context, r Request) (Reply, error)
	//grain:readonly
	ReadOnly(ctx context.Context, r Request) (Reply, error)
	//grain:reentrant
	Reentrant(ctx context.Context, r Request) (Reply, error)
	//grain:idempotent
	Idempotent(ctx context.Context, r Request) (Reply, error)
	// Transactional returns the result of its only transaction, so the ledger may keep its reply.
	Transactional(ctx context.Context, r Request) (Reply, error)
	//grain:oneway
	OneWay(ctx context.Context, r Request) error
	//grain:durable
	Durable(ctx context.Context, r Request) error
	//grain:reminder
	Tick(ctx context.Context, t grains.Tick) error
	// Hold is the call that a Leave step does not wait for.
	Hold(ctx context.Context, r Request) error
	// Inspect returns what the grain has stored.
	Inspect(ctx context.Context) (Stored, error)
	//grain:ordered
	Ordered(ctx context.Context, r Request) error
}

//grain:group Home
type worker struct {
	grains.Implements[Worker]
	lab *Lab

	added   txn.State[[]int]
	saved   grains.State[[]int]
	journal grains.Journal[History, Entry]
}

func newWorker(lab *Lab) *worker { return &worker{lab: lab} }

func (w *worker) Plain(ctx context.Context, r Request) (Reply, error) {
	return w.instance().serve(ctx, r)
}

func (w *worker) ReadOnly(ctx context.Context, r Request) (Reply, error) {
	return w.instance().serve(ctx, r)
}

func (w *worker) Reentrant(ctx context.Context, r Request) (Reply, error) {
	return w.instance().serve(ctx, r)
}

func (w *worker) Idempotent(ctx context.Context, r Request) (Reply, error) {
	return w.instance().serve(ctx, r)
}

func (w *worker) Transactional(ctx context.Context, r Request) (_ Reply, err error) {
	method := w.instance().beginTransactional(ctx, r)
	defer method.end(&err)

	return txn.AtomicValue(ctx, w, method.attempt)
}

func (w *worker) OneWay(ctx context.Context, r Request) error {
	_, err := w.instance().serve(ctx, r)
	return err
}

func (w *worker) Ordered(ctx context.Context, r Request) error { return w.OneWay(ctx, r) }

func (w *worker) Durable(ctx context.Context, r Request) error {
	w.lab.deliver(ctx, w, w.instance(), r)
	return nil
}

func (w *worker) Tick(ctx context.Context, _ grains.Tick) error {
	w.instance().tick(ctx)
	return nil
}

//grain:subscribe Events
func (w *worker) OnEvent(ctx context.Context, r Request, _ stream.Position) error {
	w.lab.deliver(ctx, w, w.instance(), r)
	return nil
}

func runErrand(ctx context.Context, c grains.Caller, r *Request) error {
	txn.Dependency[*Lab](ctx).deliver(ctx, c, nil, *r)
	return nil
}

func (w *worker) Hold(ctx context.Context, r Request) error { return w.instance().hold(ctx, r) }

func (w *worker) OnActivate(ctx context.Context) error { return w.instance().activate(ctx) }

func (w *worker) OnDeactivate(ctx context.Context) error {
	w.instance().deactivate(ctx)
	return nil
}

func (w *worker) Inspect(ctx context.Context) (Stored, error) {
	if err := w.saved.Load(ctx); err != nil {
		return Stored{}, err
	}

	added, err := txn.AtomicValue(ctx, w, w.added.Read)

	return Stored{Added: added, Saved: w.saved.Value, History: w.journal.State()}, err
}

func (w *worker) instance() *instance {
	return &instance{grain: w, lab: w.lab, added: &w.added, full: w}
}

// with returns a longer copy of a list.
func with(list []int, n int) []int { return append(list[:len(list):len(list)], n) }

func zoneOffset(t time.Time) int {
	_, offset := t.Zone()
	return offset
}
