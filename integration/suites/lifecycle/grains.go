package lifecycle

import (
	"context"
	"errors"
	"iter"
	"sync"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/stream"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/txn"
)

// ErrOffline is an error that hooks and methods return.
var ErrOffline = errors.New("the database is offline")

var (
	// Tally counts the work that has arrived, by name.
	Tally = variable.By[string](variable.GCounter("lifecycle-tally"))
	// Notices has the names of work, which a [Mailbox] counts.
	Notices = stream.By[string](stream.Of[string]("lifecycle-notices"))
	// Errand counts its run.
	Errand = txn.Saga("lifecycle-errand", txn.Step(countErrand, nil))
)

// Order is the data of an [Errand].
type Order struct{ Name string }

func countErrand(ctx context.Context, c grains.Caller, order *Order) error {
	return Tally.At(c, order.Name).Add(ctx, 1)
}

// Action is the number of a function in a [Script].
type Action int

type accountFunc = func(ctx context.Context, self *account) error

// Script has the functions that a test gives to its grains.
type Script struct {
	mu       sync.Mutex
	actions  []accountFunc
	hooks    map[hookOf]accountFunc
	onWorker func(ctx context.Context) error // the OnActivate of workers
}

// hookOf names a hook of one account.
type hookOf struct{ name, key string }

func (s *Script) action(f accountFunc) Action {
	s.mu.Lock()
	defer s.mu.Unlock()

	s.actions = append(s.actions, f)

	return Action(len(s.actions) - 1)
}

// on sets a hook of an account. A nil function removes it.
func (s *Script) on(hook, key string, f accountFunc) {
	s.mu.Lock()
	defer s.mu.Unlock()

	if s.hooks == nil {
		s.hooks = map[hookOf]accountFunc{}
	}
	s.hooks[hookOf{hook, key}] = f
}

// Account runs the functions of a [Script], and has each kind of state.
type Account interface {
	grains.Keyed[string]
	Run(ctx context.Context, action Action) error
	//grain:reentrant
	RunReentrant(ctx context.Context, action Action) error
	//grain:readonly
	RunReadOnly(ctx context.Context, action Action) error
	//grain:oneway
	RunOneWay(ctx context.Context, action Action) error
	//grain:durable
	RunDurable(ctx context.Context, action Action) error
	Iterate(ctx context.Context, action Action) iter.Seq2[int, error]
	//grain:reminder
	Remind(ctx context.Context, tick grains.Tick) error
	Deposit(ctx context.Context, cents int) error
	//grain:readonly
	Balance(ctx context.Context) (int, error)
}

// Sum is the state of a journal of numbers.
type Sum struct{ Total int }

// Fold adds a number.
func (s Sum) Fold(n int) Sum { return Sum{s.Total + n} }

type account struct {
	grains.Implements[Account]
	script  *Script
	mailbox Mailbox
	balance txn.State[int]
	saved   grains.State[int]
	entries grains.Journal[Sum, int]
}

func newAccount(script *Script) *account {
	a := &account{script: script}
	a.mailbox = GetMailbox(a, "main")

	return a
}

func (a *account) hook(ctx context.Context, name string) error {
	a.script.mu.Lock()
	f := a.script.hooks[hookOf{name, a.Key()}]
	a.script.mu.Unlock()

	if f == nil {
		return nil
	}

	return f(ctx, a)
}

func (a *account) OnActivate(ctx context.Context) error            { return a.hook(ctx, "OnActivate") }
func (a *account) OnDeactivate(ctx context.Context) error          { return a.hook(ctx, "OnDeactivate") }
func (a *account) TakeOver(ctx context.Context, _ []byte) error    { return a.hook(ctx, "TakeOver") }
func (a *account) Remind(ctx context.Context, _ grains.Tick) error { return a.hook(ctx, "Remind") }

func (a *account) HandOver(ctx context.Context) ([]byte, error) {
	return []byte{1}, a.hook(ctx, "HandOver")
}

func (a *account) Run(ctx context.Context, action Action) error {
	a.script.mu.Lock()
	f := a.script.actions[action]
	a.script.mu.Unlock()

	return f(ctx, a)
}

func (a *account) RunReentrant(ctx context.Context, action Action) error { return a.Run(ctx, action) }
func (a *account) RunReadOnly(ctx context.Context, action Action) error  { return a.Run(ctx, action) }
func (a *account) RunOneWay(ctx context.Context, action Action) error    { return a.Run(ctx, action) }
func (a *account) RunDurable(ctx context.Context, action Action) error   { return a.Run(ctx, action) }

func (a *account) Iterate(ctx context.Context, action Action) iter.Seq2[int, error] {
	return func(yield func(int, error) bool) {
		if err := a.Run(ctx, action); err != nil {
			yield(0, err)
		}
	}
}

func (a *account) Deposit(ctx context.Context, cents int) error {
	return txn.Atomic(ctx, a, func(ctx context.Context) error {
		return a.balance.Update(ctx, func(balance *int) error {
			*balance += cents
			return nil
		})
	})
}

func (a *account) Balance(ctx context.Context) (int, error) {
	return txn.AtomicValue(ctx, a, a.balance.Read)
}

// Mailbox adds to the [Tally] of a name.
type Mailbox interface {
	grains.Keyed[string]
	Count(ctx context.Context, name string) error
	//grain:oneway
	CountOneWay(ctx context.Context, name string) error
	//grain:durable
	CountDurable(ctx context.Context, name string) error
}

type mailbox struct{ grains.Implements[Mailbox] }

func (m *mailbox) Count(ctx context.Context, name string) error {
	return Tally.At(m, name).Add(ctx, 1)
}

func (m *mailbox) CountOneWay(ctx context.Context, name string) error  { return m.Count(ctx, name) }
func (m *mailbox) CountDurable(ctx context.Context, name string) error { return m.Count(ctx, name) }

//grain:subscribe Notices
func (m *mailbox) OnNotice(ctx context.Context, name string, _ stream.Position) error {
	return m.Count(ctx, name)
}

// Worker is a stateless worker with OnActivate.
type Worker interface {
	grains.Keyed[string]
	Ping(ctx context.Context) error
}

//grain:worker 2
type worker struct {
	grains.Implements[Worker]
	script *Script
}

func newWorker(script *Script) *worker { return &worker{script: script} }

func (w *worker) OnActivate(ctx context.Context) error { return w.script.onWorker(ctx) }
func (w *worker) Ping(context.Context) error           { return nil }
