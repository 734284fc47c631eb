package migrations

import (
	"context"
	"fmt"
	"math/rand/v2"
	"reflect"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/integration/internal/board"
)

const (
	boards     = 2
	mostCards  = 5
	mostTasks  = 12 // of a board. Only the first of them are used again, and the others stay as version 1 has stored them
	busyTasks  = 4
	eventsEach = 25 // of a call, so that journals soon have snapshots
)

// user is a client or a device.
type user struct {
	board.Build
	name   string
	place  variable.Place
	caller grains.Caller // nil for a device
	blind  bool          // no silo has the view and the query of its build any more
}

func (u *user) String() string { return fmt.Sprintf("%s of version %d", u.name, u.Version()) }

// load works on each board in rounds. In a round a random user writes, and then all users must come to see that.
type load struct {
	t *testing.T
	// fresh is how long a reader may lag, and a call may take.
	fresh   time.Duration
	pause   atomic.Int64 // between two rounds
	workers []*boardWorker
	users   []*user // changed only between rounds

	calls, failed, stale atomic.Int64
	end                  chan struct{}
	running              sync.WaitGroup
}

// boardWorker is the work on one board.
type boardWorker struct {
	*load
	model
	key    string
	random *rand.Rand
	turn   chan struct{} // full during a round
	rounds atomic.Int64
	added  int // cards
}

const shortPause = 100 * time.Millisecond

func newLoad(t *testing.T, fresh time.Duration) *load {
	l := &load{t: t, fresh: fresh, end: make(chan struct{})}
	l.pause.Store(int64(shortPause))

	for i := range uint64(boards) {
		l.workers = append(l.workers, &boardWorker{
			load: l, model: model{board.NewBoard(), map[string]task{}}, key: fmt.Sprint("board-", i),
			random: rand.New(rand.NewPCG(i, i)), turn: make(chan struct{}, 1),
		})
	}

	return l
}

// start begins the rounds, and returns the function that ends them.
func (l *load) start() (stop func()) {
	for _, one := range l.workers {
		l.running.Go(one.run)
	}

	return sync.OnceFunc(func() {
		close(l.end)
		l.running.Wait()
	})
}

// between does something while no round runs.
func (l *load) between(do func()) {
	for _, one := range l.workers {
		one.turn <- struct{}{}
		defer func() { <-one.turn }()
	}
	do()
}

// more waits for some more rounds on each board. It ends the test after a failure, which would only cause more.
func (l *load) more(rounds int64) {
	var goals []int64
	for _, one := range l.workers {
		goals = append(goals, one.rounds.Load()+rounds)
	}

	look := time.NewTicker(time.Duration(l.pause.Load()) / 2)
	defer look.Stop()

	for i, one := range l.workers {
		for one.rounds.Load() < goals[i] && !l.t.Failed() {
			<-look.C
		}
	}

	if l.t.Failed() {
		l.t.FailNow()
	}
}

func (l *boardWorker) run() {
	for !l.t.Failed() {
		l.turn <- struct{}{}
		l.round()
		<-l.turn
		l.rounds.Add(1)

		select {
		case <-time.After(time.Duration(l.pause.Load())):
		case <-l.end:
			return
		}
	}
}

func (l *boardWorker) round() {
	writer := l.users[l.random.IntN(len(l.users))]
	l.write(writer)
	task := ""
	if writer.caller != nil {
		task = l.plan(writer)
	}

	for _, reader := range l.users {
		if task != "" && reader.caller != nil {
			l.ask(reader, task)
		}
		l.look(reader)
	}
}

// call counts a call, and its failure.
func (l *boardWorker) call(u *user, what string, do func(context.Context) error) (ok bool) {
	ctx, cancel := context.WithTimeout(context.Background(), l.fresh)
	defer cancel()

	l.calls.Add(1)
	err := do(ctx)
	if err != nil {
		l.failed.Add(1)
		l.t.Errorf("%s, round %d: %v fails to %s: %v", l.key, l.rounds.Load(), u, what, err)
	}

	return err == nil
}

// write changes each variable, and the model.
func (l *boardWorker) write(u *user) {
	change := func(what string, do func(context.Context) error) {
		l.call(u, what, func(ctx context.Context) error {
			if u.caller != nil { // its nearest replica changes when a silo stops
				ctx = variable.WithLevel(ctx, variable.Majority)
			}
			return do(ctx)
		})
	}
	title := func(n int) string { return fmt.Sprint("card-", n) }
	l.added++
	card := board.Card{Title: title(l.added), Owner: l.oneOf("ann", "bob", "cy"), Points: 1 + l.random.Int64N(8), Due: 1 + l.random.Int64N(31)}
	change("add a card", func(ctx context.Context) error { return u.Add(ctx, u.place, l.key, card) })
	l.Cards[card.Title] = cardOf(u.Version(), card)

	if oldest, ok := l.Cards[title(l.added-mostCards)]; ok {
		change("finish a card", func(ctx context.Context) error { return u.Finish(ctx, u.place, l.key, oldest.Title) })
		delete(l.Cards, oldest.Title)
		l.Done[oldest.Title] = cardOf(u.Version(), oldest).Points
	}

	name := l.oneOf("top", "side")
	note := board.Note{Text: "see " + card.Title, Color: l.oneOf("", "red", "green")}
	change("change a note", func(ctx context.Context) error { return u.Annotate(ctx, u.place, l.key, name, note) })
	if note.Color == "" || u.Version() < 2 {
		note.Color = l.Notes[name].Color
	}
	l.Notes[name] = note

	label := fmt.Sprint("label-", l.added)
	change("add a label", func(ctx context.Context) error { return u.Label(ctx, u.place, l.key, label) })
	l.Labels[label] = true
}

func (l *boardWorker) oneOf(all ...string) string { return all[l.random.IntN(len(all))] }

// plan changes the state and the journal of a task, and returns its key.
func (l *boardWorker) plan(u *user) string {
	n := len(l.tasks)
	if n == mostTasks {
		n = l.random.IntN(busyTasks)
	}

	key := fmt.Sprint(l.key, "/", n)
	t := l.tasks[key]
	t.rank, t.assignee = l.random.Int64N(10), l.oneOf("Ann", "Bob")+" "+l.oneOf("Lee", "van Dam")

	var work []int64
	for range eventsEach {
		work = append(work, 1+l.random.Int64N(60))
	}

	l.call(u, "plan a task", func(ctx context.Context) error { return u.Plan(ctx, u.caller, key, l.key, t.rank, t.assignee) })
	l.call(u, "log work", func(ctx context.Context) error { return u.Log(ctx, u.caller, key, work) })
	t.work = append(t.work, work...)
	l.tasks[key] = t

	return key
}

// ask calls a grain, which must be right at once.
func (l *boardWorker) ask(u *user, key string) (got board.Task) {
	if l.call(u, "ask a task", func(ctx context.Context) (err error) {
		got, err = u.Task(ctx, u.caller, key)
		return err
	}) {
		assert.Equal(l.t, l.tasks[key].answer(got.Rounded), got, "%v asks task %s", u, key)
	}

	return got
}

// look waits until a user's variables, view and query are fresh.
func (l *boardWorker) look(u *user) {
	await(l, u, "read the variables", l.shownBy(u.Version()), func(ctx context.Context) (board.Board, error) { return u.Read(ctx, u.place, l.key) })
	if u.blind {
		return
	}

	await(l, u, "read the view", l.model.load(u.Version()), func(ctx context.Context) (map[string]int64, error) { return u.Load(ctx, u.place, l.key) })
	if u.caller != nil {
		await(l, u, "read the query", l.queue(u.Version()), func(ctx context.Context) ([]string, error) { return u.Queue(ctx, u.place, l.key) })
	}
}

// await reads until it gets what is wanted. No read may fail meanwhile.
func await[T any](l *boardWorker, u *user, what string, want T, read func(context.Context) (T, error)) {
	began := time.Now()
	for pause := 5 * time.Millisecond; !l.t.Failed(); pause = min(2*pause, 200*time.Millisecond) {
		var got T
		if !l.call(u, what, func(ctx context.Context) (err error) {
			got, err = read(ctx)
			return err
		}) || reflect.DeepEqual(want, got) {
			return
		}

		if time.Since(began) > l.fresh {
			l.stale.Add(1)
			assert.Equal(l.t, want, got, "%s, round %d: %v has tried for %v to %s", l.key, l.rounds.Load(), u, l.fresh, what)
			return
		}

		<-time.After(pause)
	}
}
