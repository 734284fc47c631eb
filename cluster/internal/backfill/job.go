package backfill

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/state"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
	blocks "github.com/martinelli-go/martinelli/txn/host"
)

// This file has the life of a job. Service.Run calls two methods twice a second, on different goroutines. replan decides
// what the job has to do now. work runs a pass (pass.go) over this silo's unfinished slots, and pauses longer after each
// pass that finishes none. When all slots are finished, recheck keeps looking for old values that were committed late.
// report and examine describe the job to administrators.

const (
	// stepTime bounds each question to a ledger or a provider, the wait for a grain's turn, and a migration.
	stepTime = 10 * time.Second
	// firstPause and lastPause bound the time before slots are tried again. It doubles with each try that finishes none.
	firstPause, lastPause = time.Second, 5 * time.Minute
	// firstCheck and lastCheck bound the time between two looks at a ledger in which a backfill has finished. The block of an
	// old silo that stood still may commit late.
	firstCheck, lastCheck = 15 * time.Second, time.Hour
	// checkRest is how many times longer than a look the pause after it is, at least.
	checkRest = 20
)

// job is one migration, or the move of one kind.
type job struct {
	*Service
	title link.Migration  // the fields of its report that never change
	key   commit.StateKey // of its progress
	// plan says what there is to do now.
	plan func(context.Context) (plan, error)
	// advice is for when it is done.
	advice string
	// unlisted is set if nobody has to wait for it. It shows only as a trouble.
	unlisted bool

	mu       sync.Mutex
	now      plan
	failures []failure

	planning, passing wire.Failing
	replanning        chan struct{} // one: a lock, held during replan

	// Only the goroutine of work uses the rest.
	goal  Goal
	tried view.SlotSet // the slots that are not tried again before the time again
	again time.Time
	pause time.Duration
	check time.Time     // when recheck or watch looks next
	since time.Duration // from the last check to the next
}

// plan is what a job has to do. Without a source that is nothing, and phase and detail say why.
type plan struct {
	phase  link.MigrationPhase
	detail string

	goal   Goal
	source source
	// finish is called when all slots are finished. It may be nil.
	finish func(context.Context) error
	// events is set in place of a source for a stream, whose events nobody converts.
	events *events
}

func waitFor(format string, args ...any) plan {
	return plan{phase: link.MigrationWaiting, detail: "It waits for " + fmt.Sprintf(format, args...)}
}

func (s *Service) newMigration(kind wire.Kind, part wire.PartSchema) *job {
	name := kind.Name()
	version := part.Version()
	j := &job{
		Service: s, key: Key(name, part), now: waitFor("the silo to start"),
		title:  link.Migration{Kind: name, Part: cmp.Or(part.Name, string(part.Is)), Version: version},
		advice: fmt.Sprintf("No value is older than version %d: the migration may be removed", version),
	}

	store, ok := storeOf(kind, part)
	var stream *events
	if kind.Events() != nil && s.Events != nil {
		stream = &events{log: s.Events, stream: name, version: version}
	}

	j.plan = func(ctx context.Context) (plan, error) {
		if !ok && stream == nil {
			return plan{phase: link.MigrationOnUse, detail: "Old values are converted when they are read. Keep the migration for as long as any is kept"}, nil
		}

		round, older, err := s.Builds(name, part)
		if err != nil || len(older) > 0 {
			return waitFor("the silos with an older build: %s. Upgrade or remove them", strings.Join(older, ", ")), err
		}

		if stream != nil {
			const detail = "Old events are converted when they are read. It is done when the last has expired, or is deleted"
			return plan{phase: link.MigrationOnUse, detail: detail, goal: Goal{version, round}, events: stream}, nil
		}

		p := plan{goal: Goal{version, round}, source: &transactional{s, name, store, version}}
		if !store.Durable() {
			return p, nil
		}

		at, err := s.States.Of(ctx, name)
		if err != nil {
			return plan{}, err
		}

		if m, ok := at.(*blocks.Move); ok {
			if !m.Done() {
				return waitFor("the move of the states to the new provider"), nil
			}
			at = m.To()
		}

		if !canList(at) {
			return plan{
				phase:  link.MigrationOnUse,
				detail: "The provider is no state.Lister, so old values are converted only when they are saved. Keep the migration",
			}, nil
		}

		p.source = &durable{
			Service: s, kind: name, at: at, name: part.Name, field: store.Number, has: store.Has,
			older:   func(record []byte) bool { return store.Older(record, version) },
			convert: func(record []byte) ([]byte, error) { return store.Convert(record, version) },
		}

		return p, nil
	}

	return j
}

func storeOf(kind wire.Kind, part wire.PartSchema) (_ wire.Store, ok bool) {
	if kind.Grain() != nil {
		for _, s := range kind.Grain().Stores() {
			if s.Is == part.Is && (s.Number == part.Number || s.Is == wire.IsData || s.Is == wire.IsSignal && s.Signal == part.Name) {
				return s, true
			}
		}
	}

	return wire.Store{}, false
}

func (s *Service) newMove(kind string) *job {
	j := &job{
		Service: s, title: link.Migration{Kind: kind}, now: waitFor("the silo to start"),
		// A backup leaves the record out. A restored cluster looks at the old provider again.
		key:    commit.StateKey{Grain: wire.NewID(RecordsKind, kind), State: commit.SlotState},
		advice: "The old provider is no longer needed for this kind",
	}

	stores := s.States.Host.Kinds[kind].Grain().Stores()
	declared := func(record uint32) bool {
		return slices.ContainsFunc(stores, func(s wire.Store) bool { return s.Durable() && (s.Number == record || s.Has(record)) })
	}
	j.plan = func(ctx context.Context) (plan, error) {
		at, err := s.States.Of(ctx, kind)
		m, moves := at.(*blocks.Move)
		if err != nil || !moves {
			return plan{phase: link.MigrationDone}, err
		}

		stage, err := m.Advance(ctx)
		switch {
		case err != nil || stage.Done:
			return plan{phase: link.MigrationDone}, err
		case stage.Round == 0:
			return waitFor("the silos with another Config.States: %s. Give all the same state.Move", strings.Join(stage.Others, ", ")), nil
		case !canList(m.From()):
			return plan{
				phase:  link.MigrationOnUse,
				detail: "The old provider is no state.Lister, so values move only when their grains are loaded. Keep the state.Move",
			}, nil
		}

		from := &durable{Service: s, kind: kind, at: m.From(), name: "of the move", has: func(uint32) bool { return true }}
		if inLedger(m.From()) {
			from.has = declared
		}

		return plan{goal: Goal{1, stage.Round}, source: from, finish: func(ctx context.Context) error { return m.Finish(ctx, stage.Round) }}, nil
	}

	return j
}

func inLedger(p state.Provider) bool {
	_, is := p.(*blocks.States)
	return is
}

func canList(p state.Provider) bool {
	_, lists := p.(state.Lister)
	return lists || inLedger(p)
}

// replan makes the plan anew, and finishes the job if all slots are.
func (j *job) replan(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, stepTime)
	defer cancel()

	select {
	case j.replanning <- struct{}{}:
		defer func() { <-j.replanning }()
	case <-ctx.Done():
		return
	}

	p, err := j.plan(ctx)
	if err == nil && p.finish != nil && j.progress().Reached == p.goal {
		err = p.finish(ctx)
		if err == nil {
			p, err = j.plan(ctx)
		}
	}

	j.planning.Note(err)
	if err != nil {
		p = plan{phase: link.MigrationFailing, detail: err.Error()}
	}

	j.mu.Lock()
	defer j.mu.Unlock()

	j.now = p
}

func (j *job) current() (plan, error) {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.now, j.passing.Err()
}

func (j *job) progress() progress {
	_, record, _ := j.States.Ledger.Get(j.key)
	return decodeProgress(record)
}

var errOtherGoal = errors.New("the backfill has begun again")

// record changes the progress towards a goal. It fails with errOtherGoal if this silo's plan has another goal by now, or
// another silo has begun a later round. So a slow pass cannot put an old goal back.
func (j *job) record(ctx context.Context, g Goal, change func(progress) progress) error {
	ctx, cancel := context.WithTimeout(ctx, stepTime)
	defer cancel()

	return j.States.Change(ctx, []commit.StateKey{j.key}, func(records [][]byte) error {
		p := decodeProgress(records[0])
		if now, _ := j.current(); now.goal != g || p.Goal.Round > g.Round {
			return errOtherGoal
		}

		p = change(p.towards(g))
		p.Changed = time.Now().Unix()
		records[0] = p.encode()

		return nil
	})
}

// work goes through the slots of this silo that are not finished.
func (j *job) work(ctx context.Context) {
	p, _ := j.current()
	if p.events != nil {
		j.watch(ctx, p)
		return
	}

	if p.source == nil || j.goal != p.goal {
		j.passing.Note(nil)
	}

	if p.source == nil {
		return
	}

	if j.goal != p.goal {
		j.goal = p.goal
		j.tried = view.SlotSet{}
		j.pause = 0
		j.check = time.Time{}
		j.since = 0
	}

	if !time.Now().Before(j.again) {
		j.tried = view.SlotSet{}
	}

	progress := j.progress().towards(p.goal)
	if progress.Reached == p.goal {
		j.recheck(ctx, p, time.Unix(progress.Changed, 0))
		return
	}

	// worked says that a pass has run. left says that this silo has unfinished slots, even if they wait for their next try.
	finished := progress.finished()
	worked := false
	left := false
	var problem error
	for _, share := range p.source.shares() {
		share.slots = view.SlotsWhere(func(slot int) bool {
			open := share.slots.Has(slot) && !finished.Has(slot)
			left = left || open
			return open && !j.tried.Has(slot)
		})
		if count(share.slots) == 0 {
			continue
		}

		j.tried = view.SlotsWhere(func(slot int) bool { return j.tried.Has(slot) || share.slots.Has(slot) })
		worked = true
		if err := (&pass{job: j, plan: p, share: share, keep: j.record}).run(ctx); err != nil && !errors.Is(err, errOtherGoal) {
			problem = errors.Join(problem, err)
		}
	}

	if !left { // other silos have the slots that failed here
		j.passing.Note(nil)
	}

	if !worked || ctx.Err() != nil {
		return
	}

	if count(j.progress().finished()) > count(finished) {
		j.pause = 0
	}

	j.pause = max(firstPause, backoff.Next(j.pause, lastPause))
	j.again = time.Now().Add(j.pause)
	if problem != nil {
		j.Logger.Warn("a backfill was interrupted, and goes on after a pause", "kind", j.title.Kind, "part", j.title.Part, "error", problem, "pause", j.pause)
	}

	j.passing.Note(problem)
}

// recheck opens the slots of a finished migration again in which a ledger has an old value. It skips moves, which end for
// good, and sources that are not cheap, whose lists do not tell old values from new ones. Each pause is four times the one
// before, up to lastCheck.
func (j *job) recheck(ctx context.Context, p plan, finished time.Time) {
	if p.finish != nil || !p.source.isCheap() {
		j.passing.Note(nil)
		return
	}

	if age := time.Since(finished); j.check.IsZero() && age > firstCheck { // a start goes on with the pauses of before
		j.since = min(age, lastCheck)
		j.check = time.Now().Add(j.since - age%j.since) // counted from the record, or restarts would put it off for ever
	}

	if time.Now().Before(j.check) {
		return
	}

	var problem error
	defer func() { j.passing.Note(problem) }()

	j.since = min(max(firstCheck, 4*j.since), lastCheck)
	began := time.Now()
	defer func() { // a look at a large kind reads the disk for long
		j.check = time.Now().Add(max(firstCheck, j.since, checkRest*time.Since(began)))
	}()

	for _, share := range p.source.shares() {
		var found [view.Slots]bool
		err := p.source.list(ctx, share, func(slot int, _ state.Entry) { found[slot] = true })
		if err == nil && slices.Contains(found[:], true) {
			j.tried = view.SlotSet{}
			j.pause = 0
			err = j.record(ctx, p.goal, func(was progress) progress {
				return was.without(view.SlotsWhere(func(slot int) bool { return found[slot] }))
			})
		}

		if err != nil {
			j.since, began, problem = 0, time.Now(), errors.Join(problem, err)
		}
	}
}

func (j *job) report() link.Migration {
	m := j.title
	p, problem := j.current()
	record := j.progress()
	if p.source != nil {
		record = record.towards(p.goal)
		m.Percent = 100 * count(record.finished()) / view.Slots
		m.Failed = record.failed()

		for _, f := range j.failuresIn(record) {
			m.Failures = append(m.Failures, link.MigrationFailure{Key: f.key, Error: f.error})
		}
	}

	m.Phase = p.phase
	m.Detail = p.detail
	m.Converted = record.Converted

	endsAtGoal := p.source != nil && p.finish == nil || p.events != nil
	switch {
	case p.phase == link.MigrationDone, endsAtGoal && record.Reached == p.goal:
		m.Phase = link.MigrationDone
		m.Detail = j.advice
		m.Percent = 100
	case p.source == nil: // the plan says what the job waits for
	case m.Failed > 0:
		m.Phase = link.MigrationFailing
		m.Detail = "The values that have failed are tried again. Fix the migration, or what their errors name"
		if problem != nil {
			m.Detail += ". The last pass has failed too: " + problem.Error()
		}
	case problem != nil:
		m.Phase = link.MigrationFailing
		m.Detail = problem.Error()
	default:
		m.Phase = link.MigrationRunning
	}

	return m
}

// examine tells of the job's own errors, and of the values that have failed in the slots of this silo.
func (j *job) examine(f *wire.Findings) {
	t := wire.Trouble{
		Area: wire.AreaMigration, Name: strings.TrimSuffix(j.title.Kind+"."+j.title.Part, "."),
		What: "the backfill fails, and is tried again", Next: "See siloctl migrations, and fix what the cause names",
	}

	j.planning.Report(f, t)
	j.passing.Report(f, t)
	p, _ := j.current()
	if p.source == nil {
		return
	}

	record := j.progress().towards(p.goal)
	standing := j.States.Host.Standing()
	holds := func(slot int) bool {
		_, holds := standing.HoldsSlot(j.title.Kind, slot)
		return holds
	}

	for slot, failed := range record.Failed {
		if holds(slot) {
			t.Count += failed
		}
	}

	if t.Count == 0 {
		return
	}

	t.What = "stored values cannot be converted or moved"
	t.Next = "List them with siloctl migrations. Fix the migration, or what their errors name"
	if all := j.failuresIn(record); len(all) > 0 {
		t.Cause = all[0].key + ": " + all[0].error
	}

	f.Trouble(t)
}
