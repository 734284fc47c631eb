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
	txnhost "github.com/martinelli-go/martinelli/txn/host"
)

// This file has the lifecycle of a job. Service.Run calls two methods twice a second, on different goroutines. replan decides
// what the job has to do now. work runs a pass (pass.go) over this silo's unfinished slots, and backs off after each pass that
// finishes no slot. When all slots are finished, recheck keeps looking for old values that were committed late. report and
// examine describe the job to administrators. A source lists and converts the job's records, and an assignment is a set of slots
// that it lists together.

const (
	// stepTimeout bounds each request to a ledger or a provider, the wait for a grain's turn, and a migration.
	stepTimeout = 10 * time.Second
	// minRetryDelay and maxRetryDelay bound the delay before slots are retried. It doubles with each attempt that finishes no
	// slot.
	minRetryDelay, maxRetryDelay = time.Second, 5 * time.Minute
	// minCheckInterval and maxCheckInterval bound the interval between two checks of a ledger in which a backfill has finished.
	// The transaction of an old silo that was stalled may commit late.
	minCheckInterval, maxCheckInterval = 15 * time.Second, time.Hour
	// checkDelayFactor is the minimum ratio of the delay after a check to the duration of that check.
	checkDelayFactor = 20
)

// job is one migration, the move of one kind to another provider, the copying of an indexed field (copies.go), or a check of
// expiries (expiry.go).
type job struct {
	*Service
	baseReport link.Migration  // the fields of its report that never change
	key        commit.StateKey // the key of its progress record
	// plan returns what the job has to do now.
	plan func(context.Context) (plan, error)
	// advice is shown to administrators when the job is done.
	advice string
	// omitFromReport is set for a job that nobody has to wait for. Service.Report omits such a job, so it shows only as a health
	// warning.
	omitFromReport bool

	mu          sync.Mutex
	currentPlan plan
	failures    []failure

	planFailure, passFailure wire.Failing
	replanning               chan struct{} // capacity one: a lock, held during replan

	// Only the goroutine of work uses the rest.
	goal          Goal
	attempted     view.SlotSet // the slots that are not retried before retryAt
	retryAt       time.Time
	retryDelay    time.Duration
	nextCheck     time.Time     // when recheck or pollEvents checks next
	checkInterval time.Duration // the interval from the last check to the next
}

// plan is what a job has to do. Without a source it has nothing to do, and phase and detail give the reason.
type plan struct {
	phase  link.MigrationPhase
	detail string

	goal   Goal
	source source
	// finish is called when all slots are finished. It may be nil.
	finish func(context.Context) error
	// events is set instead of a source for a stream, whose events are never converted.
	events *eventScan
}

func waitFor(format string, args ...any) plan {
	return plan{phase: link.MigrationWaiting, detail: "It waits for " + fmt.Sprintf(format, args...)}
}

func (s *Service) newMigration(kind wire.Kind, part wire.PartSchema) *job {
	name := kind.Name()
	version := part.Version()
	j := &job{
		Service: s, key: Key(name, part), currentPlan: waitFor("the silo to start"),
		baseReport: link.Migration{Kind: name, Part: cmp.Or(part.Name, string(part.Is)), Version: version},
		advice:     fmt.Sprintf("No value is older than version %d: the migration may be removed", version),
	}

	store, ok := storeOf(kind, part)
	var stream *eventScan
	if kind.Events() != nil && s.Events != nil {
		stream = &eventScan{log: s.Events, stream: name, version: version}
	}

	j.plan = func(ctx context.Context) (plan, error) {
		if !ok && stream == nil {
			return plan{phase: link.MigrationOnUse, detail: "Old values are converted when they are read. Keep the migration for as long as any is kept"}, nil
		}

		generation, older, err := s.Builds(name, part)
		if err != nil || len(older) > 0 {
			return waitFor("the silos with an older build: %s. Upgrade or remove them", strings.Join(older, ", ")), err
		}

		if stream != nil {
			const detail = "Old events are converted when they are read. It is done when the last has expired, or is deleted"
			return plan{phase: link.MigrationOnUse, detail: detail, goal: Goal{version, generation}, events: stream}, nil
		}

		p := plan{goal: Goal{version, generation}, source: &transactionalSource{s, name, store, version}}
		if !store.Durable() {
			return p, nil
		}

		provider, err := s.States.Of(ctx, name)
		if err != nil {
			return plan{}, err
		}

		if m, ok := provider.(*txnhost.Move); ok {
			if !m.Done() {
				return waitFor("the move of the states to the new provider"), nil
			}
			provider = m.To()
		}

		if !canList(provider) {
			return plan{
				phase:  link.MigrationOnUse,
				detail: "The provider is not a state.Lister, so old values are converted only when they are saved. Keep the migration",
			}, nil
		}

		p.source = &durableSource{
			Service: s, kind: name, provider: provider, name: part.Name, field: store.Number, matches: store.Has,
			isOld:   func(record []byte) bool { return store.Older(record, version) },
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
		Service: s, baseReport: link.Migration{Kind: kind}, currentPlan: waitFor("the silo to start"),
		// Backups omit this progress record, so a restored cluster checks the old provider again.
		key:    commit.StateKey{Grain: wire.NewID(RecordsKind, kind), State: commit.SlotState},
		advice: "The old provider is no longer needed for this kind",
	}

	stores := s.States.Host.Kinds[kind].Grain().Stores()
	declared := func(record uint32) bool {
		return slices.ContainsFunc(stores, func(s wire.Store) bool { return s.Durable() && (s.Number == record || s.Has(record)) })
	}
	j.plan = func(ctx context.Context) (plan, error) {
		provider, err := s.States.Of(ctx, kind)
		m, isMove := provider.(*txnhost.Move)
		if err != nil || !isMove {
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
				detail: "The old provider is not a state.Lister, so values move only when their grains are loaded. Keep the state.Move",
			}, nil
		}

		oldRecords := &durableSource{Service: s, kind: kind, provider: m.From(), name: "of the move", matches: func(uint32) bool { return true }}
		if inLedger(m.From()) {
			oldRecords.matches = declared
		}

		return plan{goal: Goal{1, stage.Round}, source: oldRecords, finish: func(ctx context.Context) error { return m.Finish(ctx, stage.Round) }}, nil
	}

	return j
}

func inLedger(p state.Provider) bool {
	_, ok := p.(*txnhost.States)
	return ok
}

func canList(p state.Provider) bool {
	_, isLister := p.(state.Lister)
	return isLister || inLedger(p)
}

// replan recomputes the plan, and finishes the job if all slots are finished.
func (j *job) replan(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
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

	j.planFailure.Note(err)
	if err != nil {
		p = plan{phase: link.MigrationFailing, detail: err.Error()}
	}

	j.mu.Lock()
	defer j.mu.Unlock()

	j.currentPlan = p
}

func (j *job) current() (plan, error) {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.currentPlan, j.passFailure.Err()
}

func (j *job) progress() progress {
	_, record, _ := j.States.Ledger.Get(j.key)
	return decodeProgress(record)
}

var errOtherGoal = errors.New("the backfill has begun again")

// updateProgress changes the progress towards a goal. It fails with errOtherGoal if this silo's plan has another goal by now, or
// another silo has begun a later generation (Goal.Round). So a slow pass cannot restore an old goal.
func (j *job) updateProgress(ctx context.Context, g Goal, change func(progress) progress) error {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()

	return j.States.Change(ctx, []commit.StateKey{j.key}, func(records [][]byte) error {
		p := decodeProgress(records[0])
		if now, _ := j.current(); now.goal != g || p.Goal.Round > g.Round {
			return errOtherGoal
		}

		p = change(p.forGoal(g))
		p.Changed = time.Now().Unix()
		records[0] = p.encode()

		return nil
	})
}

// work processes the slots of this silo that are not finished.
func (j *job) work(ctx context.Context) {
	p, _ := j.current()
	if p.events != nil {
		j.pollEvents(ctx, p)
		return
	}

	if p.source == nil || j.goal != p.goal {
		j.passFailure.Note(nil)
	}

	if p.source == nil {
		return
	}

	if j.goal != p.goal {
		j.goal = p.goal
		j.attempted = view.SlotSet{}
		j.retryDelay = 0
		j.nextCheck = time.Time{}
		j.checkInterval = 0
	}

	if !time.Now().Before(j.retryAt) {
		j.attempted = view.SlotSet{}
	}

	progress := j.progress().forGoal(p.goal)
	if progress.Reached == p.goal {
		j.recheck(ctx, p, time.Unix(progress.Changed, 0))
		return
	}

	// worked means that a pass has run. hasUnfinished means that this silo has unfinished slots, even if they wait for their next
	// attempt.
	finished := progress.finished()
	worked := false
	hasUnfinished := false
	var passErr error
	for _, assignment := range p.source.assignments() {
		assignment.slots = view.SlotsWhere(func(slot int) bool {
			isUnfinished := assignment.slots.Has(slot) && !finished.Has(slot)
			hasUnfinished = hasUnfinished || isUnfinished
			return isUnfinished && !j.attempted.Has(slot)
		})
		if countSlots(assignment.slots) == 0 {
			continue
		}

		j.attempted = view.SlotsWhere(func(slot int) bool { return j.attempted.Has(slot) || assignment.slots.Has(slot) })
		worked = true
		if err := (&pass{job: j, plan: p, assignment: assignment, save: j.updateProgress}).run(ctx); err != nil && !errors.Is(err, errOtherGoal) {
			passErr = errors.Join(passErr, err)
		}
	}

	if !hasUnfinished { // other silos have the slots that failed here
		j.passFailure.Note(nil)
	}

	if !worked || ctx.Err() != nil {
		return
	}

	if countSlots(j.progress().finished()) > countSlots(finished) {
		j.retryDelay = 0
	}

	j.retryDelay = max(minRetryDelay, backoff.Next(j.retryDelay, maxRetryDelay))
	j.retryAt = time.Now().Add(j.retryDelay)
	if passErr != nil {
		j.Logger.Warn("a backfill was interrupted, and continues after a delay", "kind",
			j.baseReport.Kind, "part", j.baseReport.Part, "error", passErr, "pause", j.retryDelay)
	}

	j.passFailure.Note(passErr)
}

// recheck reopens the slots of a finished migration in which a ledger has an old value. It skips moves, which end permanently,
// and sources for which isCheapToList is false, because their lists do not distinguish old values from new ones. Each interval is
// four times the previous one, up to maxCheckInterval.
func (j *job) recheck(ctx context.Context, p plan, finishedAt time.Time) {
	if p.finish != nil || !p.source.isCheapToList() {
		j.passFailure.Note(nil)
		return
	}

	if age := time.Since(finishedAt); j.nextCheck.IsZero() && age > minCheckInterval { // after a restart, continue with the earlier intervals
		j.checkInterval = min(age, maxCheckInterval)
		j.nextCheck = time.Now().Add(j.checkInterval - age%j.checkInterval) // counted from the record, or restarts would postpone the check forever
	}

	if time.Now().Before(j.nextCheck) {
		return
	}

	var checkErr error
	defer func() { j.passFailure.Note(checkErr) }()

	j.checkInterval = min(max(minCheckInterval, 4*j.checkInterval), maxCheckInterval)
	start := time.Now()
	defer func() { // checking a large kind reads the disk for a long time
		j.nextCheck = time.Now().Add(max(minCheckInterval, j.checkInterval, checkDelayFactor*time.Since(start)))
	}()

	for _, assignment := range p.source.assignments() {
		var found [view.Slots]bool
		err := p.source.list(ctx, assignment, func(slot int, _ state.Entry) { found[slot] = true })
		if err == nil && slices.Contains(found[:], true) {
			j.attempted = view.SlotSet{}
			j.retryDelay = 0
			err = j.updateProgress(ctx, p.goal, func(previous progress) progress {
				return previous.without(view.SlotsWhere(func(slot int) bool { return found[slot] }))
			})
		}

		if err != nil {
			j.checkInterval, start, checkErr = 0, time.Now(), errors.Join(checkErr, err)
		}
	}
}

func (j *job) report() link.Migration {
	m := j.baseReport
	p, passErr := j.current()
	record := j.progress()
	if p.source != nil {
		record = record.forGoal(p.goal)
		m.Percent = 100 * countSlots(record.finished()) / view.Slots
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
		if passErr != nil {
			m.Detail += ". The last pass has failed too: " + passErr.Error()
		}
	case passErr != nil:
		m.Phase = link.MigrationFailing
		m.Detail = passErr.Error()
	default:
		m.Phase = link.MigrationRunning
	}

	return m
}

// examine reports the job's own errors, and the values that have failed in the slots of this silo.
func (j *job) examine(f *wire.Findings) {
	warning := wire.Trouble{
		Area: wire.AreaMigration, Name: strings.TrimSuffix(j.baseReport.Kind+"."+j.baseReport.Part, "."),
		What: "the backfill fails, and is tried again", Next: "See siloctl migrations, and fix what the cause names",
	}

	j.planFailure.Report(f, warning)
	j.passFailure.Report(f, warning)
	p, _ := j.current()
	if p.source == nil {
		return
	}

	record := j.progress().forGoal(p.goal)
	ownership := j.States.Host.Standing() // the slots that this silo may serve
	holds := func(slot int) bool {
		_, holds := ownership.HoldsSlot(j.baseReport.Kind, slot)
		return holds
	}

	for slot, failed := range record.Failed {
		if holds(slot) {
			warning.Count += failed
		}
	}

	if warning.Count == 0 {
		return
	}

	warning.What = "stored values cannot be converted or moved"
	warning.Next = "List them with siloctl migrations. Fix the migration, or what their errors name"
	if all := j.failuresIn(record); len(all) > 0 {
		warning.Cause = all[0].key + ": " + all[0].error
	}

	f.Trouble(warning)
}
