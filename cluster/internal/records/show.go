package records

import (
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"strings"
	"time"

	"github.com/martinelli-go/martinelli/cluster/internal/schema"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn"
	"github.com/martinelli-go/martinelli/txn/commit"
	txnhost "github.com/martinelli-go/martinelli/txn/host"
)

// This file turns one stored record of a grain or a saga into Records with JSON values: a state, the events of a segment of
// a journal, reminders and durable calls, or the run of a saga. Readers, feeds and backups all use Catalog.Show. A value
// that cannot be rendered becomes a Record with a Problem and the stored bytes.
//
// A Part is what a kind stores under one name or number, such as a state, with a type for each of its versions. A tag is a hash of
// a stored value, like an ETag.

// The numbers of the states of a saga's grains. A grain has either a run, or the queue of a rate or concurrency limit.
const RunState, LimiterState = 1, 2

// IsInternalToSaga reports whether a record is a saga's limiter or reminder. Lists and feeds leave those out.
func IsInternalToSaga(kind string, number uint32) bool {
	return strings.HasPrefix(kind, txn.SagaPrefix) && number != RunState
}

// Show returns what a record of the ledger holds. That may be nothing, or several events or reminders.
func (c *Catalog) Show(key commit.StateKey, stored []byte) []Record {
	r := Record{Kind: key.Grain.Kind(), Key: key.Grain.Key()}
	k := c.kinds[key.Grain.Kind()]

	// The silos' own records are left out. They are under kinds of the framework, or under kinds that are neither grains
	// nor sagas.
	isInternal := k == nil && strings.HasPrefix(r.Kind, "martinelli.") || k != nil && k.Schema.Is != wire.IsGrain && k.Schema.Is != wire.IsSaga
	switch {
	case isInternal || !commit.StoredAs(key).Export:
		return nil
	case k != nil && k.Schema.Is == wire.IsSaga && key.State == RunState:
		return k.renderRun(r, stored)
	case k != nil && k.Schema.Is == wire.IsSaga: // the run's own record shows when it is due
		return nil
	case key.State == wire.ReminderState:
		return c.renderReminders(r, stored)
	}

	number, isSegment := wire.JournalOf(key.State)
	if !isSegment {
		number = key.State
	}

	var p *Part
	if k != nil {
		p = k.findPart(func(p *Part) bool { return schema.IsState(p.PartSchema) && p.Number == number })
	}

	if p == nil {
		return unknownRecord(r, fmt.Sprint("#", key.State), stored)
	}

	r.Is = string(p.Is)
	r.State = p.Name

	// The ledger wraps the value of a grains.State or a journal in an envelope, which Held removes. present is false if the value
	// was cleared. A txn.State is stored as it is.
	value, present := txnhost.Held(stored)
	switch {
	case p.Is == wire.IsTxnState:
		value = stored
	case !present || p.Is == wire.IsJournal && !isSegment: // a journal's snapshot is derived from its events
		return nil
	case p.Is == wire.IsJournal:
		return p.renderEvents(r, value)
	}

	r.Tag = TagOf(value)
	return []Record{p.render(r, value)}
}

var errNoSchema = errors.New("the cluster has no schema of it: run go generate, and start a silo with that build")

func unknownRecord(r Record, state string, stored []byte) []Record {
	r.Is = IsUnknown
	r.State = state
	if len(stored) == 0 {
		return nil
	}

	return []Record{r.withValue(nil, errNoSchema, stored)}
}

// asRead returns what the current build reads of a stored value. After a rollback, that leaves out the data that a value has for
// versions that are newer than the current build's (wire.UpTo).
func (p *Part) asRead(value []byte) []byte {
	if p == nil {
		return value
	}

	if p.Is == wire.IsState {
		value, _ = wire.CutExpiry(value)
	}

	if wire.VersionOf(value) <= p.Version() {
		return value
	}

	return wire.UpTo(value, p.Version())
}

// render sets the record's value, in the version that the current build reads.
func (p *Part) render(r Record, value []byte) Record {
	r.Version = wire.VersionOf(p.asRead(value))
	rendered, leftOut, err := p.checkedJSON(value)
	if leftOut {
		r.Problem = "the JSON leaves out stored fields that the schema lacks"
		r.Encoded = value
	}

	return r.withValue(rendered, err, value)
}

func (p *Part) toJSON(value []byte) ([]byte, error) {
	rendered, _, err := p.checkedJSON(value)
	return rendered, err
}

// checkedJSON is like toJSON, but also reports whether the value has fields that the schema lacks.
func (p *Part) checkedJSON(value []byte) (rendered []byte, leftOut bool, err error) {
	value = p.asRead(value)
	version := wire.VersionOf(value)
	if p == nil || p.types[version] == nil {
		return nil, false, errNoSchema
	}

	rendered, leftOut, err = p.types[version].ToJSONChecked(value)
	if err == nil && p.hasMaps {
		rendered = sorted(p.types[version], rendered)
	}

	return rendered, leftOut, err
}

func (p *Part) renderEvents(r Record, segment []byte) (all []Record) {
	before, events, err := wire.SegmentEvents(segment)
	if err != nil {
		return []Record{r.withValue(nil, err, segment)}
	}

	for i, e := range events {
		r.Event = before + uint64(i) + 1
		all = append(all, p.render(r, e))
	}

	return all
}

// reminderJSON is the value of a reminder or a durable call.
type reminderJSON struct {
	Name   string    `json:"name,omitempty"` // of a delayed call
	Set    time.Time `json:"set,omitzero"`
	Cron   string    `json:"cron,omitempty"`
	Every  string    `json:"every,omitempty"`
	At     time.Time `json:"at,omitzero"`
	In     string    `json:"in,omitempty"`
	Tries  int       `json:"tries,omitempty"`
	ToKind string    `json:"to_kind,omitempty"`
	ToKey  exactText `json:"to_key,omitempty"`
	// Arguments are keyed by position, starting at "1".
	Arguments json.RawMessage `json:"arguments,omitempty"`
}

func (c *Catalog) renderReminders(r Record, stored []byte) (all []Record) {
	reminders, err := wire.ReminderCodec.Decode(stored)
	r.Is = IsReminder
	if err != nil {
		return []Record{r.withValue(nil, err, stored)}
	}

	for _, reminder := range reminders {
		schedule := reminder.Schedule
		targetKind := r.Kind
		v := reminderJSON{
			Set:   reminder.Set.UTC(),
			Cron:  schedule.Cron,
			Every: formatDuration(schedule.Period),
			At:    schedule.At.UTC(),
			In:    formatDuration(schedule.In),
			Tries: schedule.Tries,
		}
		r.Is = IsReminder
		r.State = reminder.Name
		err = nil

		if !reminder.To.IsZero() {
			targetKind = reminder.To.Kind()
			v.ToKind = reminder.To.Kind()
			v.ToKey = exactText(reminder.To.Key())
		}

		if reminder.Post { // it is a durable call
			r.State, v.Name = reminder.SplitName()
			r.Is, v.Tries = IsCall, 0 // a postponed call stores its failure count in Tries
			v.Arguments, err = c.partOf(targetKind, func(p *Part) bool {
				return !schema.IsState(p.PartSchema) && p.Number == reminder.Method
			}).toJSON(reminder.Args)
		}

		var rendered []byte
		if err == nil {
			rendered, err = marshal(v)
		}

		all = append(all, r.withValue(rendered, err, reminder.Args))
	}

	return all
}

func formatDuration(d time.Duration) string {
	if d == 0 {
		return ""
	}
	return d.String()
}

// partOf returns nil if the catalog lacks the kind or the part.
func (c *Catalog) partOf(kind string, match func(*Part) bool) *Part {
	if k := c.kinds[kind]; k != nil {
		return k.findPart(match)
	}
	return nil
}

// runJSON is the value of a run.
type runJSON struct {
	Phase   txn.Phase                  `json:"phase"`
	Step    string                     `json:"step,omitempty"`
	Done    []string                   `json:"done,omitempty"`
	Tries   uint64                     `json:"tries,omitempty"`
	Error   string                     `json:"error,omitempty"` // of the last attempt
	Failed  string                     `json:"failed,omitempty"`
	Why     string                     `json:"why,omitempty"`
	Started time.Time                  `json:"started,omitzero"`
	Ended   time.Time                  `json:"ended,omitzero"`
	Due     time.Time                  `json:"due,omitzero"`
	Data    json.RawMessage            `json:"data"`
	Signals map[string]json.RawMessage `json:"signals,omitempty"`
	// Rounds has the iteration number of each step that a loop has repeated.
	Rounds   map[string]uint64 `json:"rounds,omitempty"`
	Paused   bool              `json:"paused,omitempty"`
	Queued   bool              `json:"queued,omitempty"`
	Parent   parentJSON        `json:"parent,omitzero"`
	Children childrenJSON      `json:"children,omitzero"`
}

// parentJSON is the run that has yet to collect the result of a child.
type parentJSON struct {
	Saga string    `json:"saga"`
	Run  exactText `json:"run"`
}

// childrenJSON describes the children of the current step. Running has the numbers of the children whose results are not
// collected yet.
type childrenJSON struct {
	Saga    string   `json:"saga"`
	Started uint64   `json:"started"`
	Running []uint64 `json:"running,omitempty"`
}

// namedValue is the first two fields of the messages SagaRequest, SagaRound and SagaParent. The second is a number or bytes.
type namedValue struct {
	name   string
	number uint64
	bytes  []byte
}

func readNamedValue(message []byte) (v namedValue, err error) {
	err = wire.EachField(message, func(f wire.Field) error {
		if n, b := f.Raw(); f.Number == 1 {
			v.name = string(b)
		} else if f.Number == 2 {
			v.number = n
			v.bytes = b
		}

		return nil
	})

	return v, err
}

// renderRun reads the message SagaRecord of package txn.
func (k *Kind) renderRun(r Record, stored []byte) []Record {
	var run runJSON
	var data []byte
	step := func(label []byte) string {
		_, name, _ := strings.Cut(string(label), " ")
		return name
	}

	err := wire.EachField(stored, func(f wire.Field) (err error) {
		switch n, b := f.Raw(); f.Number {
		case 1:
			run.Phase = txn.Phase(n)
		case 6:
			run.Step = step(b)
		case 8:
			run.Done = append(run.Done, step(b))
		case 12:
			data = b
		case 13:
			err = k.renderSignal(&run, b)
		case 15:
			run.Tries = n & math.MaxUint32 // A higher bit only keeps release 0.4 from reading the record.
		case 17:
			run.Error = string(b)
		case 18:
			run.Started, err = f.Time()
		case 19:
			run.Ended, err = f.Time()
		case 20:
			run.Due, err = f.Time()
		case 26:
			run.Failed = step(b)
		case 27:
			run.Why = string(b)
		case 33:
			err = run.readRound(b)
		case 34:
			run.Paused = n != 0
		case 35:
			run.Queued = len(b) > 0
		case 36:
			var parent namedValue
			parent, err = readNamedValue(b)
			run.Parent = parentJSON{parent.name, exactText(parent.bytes)}
		case 37:
			err = run.Children.read(b)
		}

		return err
	})
	if err == nil && run.Phase == 0 { // the run has been forgotten
		return nil
	}

	part := k.findPart(isData)
	r.Is = IsRun
	r.Version = wire.VersionOf(part.asRead(data))

	if err == nil {
		run.Data, err = part.toJSON(data)
	}

	var rendered []byte
	if err == nil {
		run.Started, run.Ended, run.Due = run.Started.UTC(), run.Ended.UTC(), run.Due.UTC()
		rendered, err = marshal(run)
	}

	return []Record{r.withValue(rendered, err, stored)}
}

// renderSignal reads the message SagaRequest. A finished run keeps only the names of its signals.
func (k *Kind) renderSignal(run *runJSON, message []byte) error {
	signal, err := readNamedValue(message)
	if run.Signals == nil {
		run.Signals = map[string]json.RawMessage{}
	}

	run.Signals[signal.name] = nil
	if err == nil && run.Phase < txn.Completed {
		run.Signals[signal.name], err = k.signal(signal.name).toJSON(signal.bytes)
	}

	return err
}

// signal returns nil if the saga has no signal with that name.
func (k *Kind) signal(name string) *Part {
	return k.findPart(func(p *Part) bool { return p.Is == wire.IsSignal && p.Name == name })
}

func isData(p *Part) bool { return p.Is == wire.IsData }

// readRound reads the message SagaRound.
func (run *runJSON) readRound(message []byte) error {
	round, err := readNamedValue(message)
	if run.Rounds == nil {
		run.Rounds = map[string]uint64{}
	}

	run.Rounds[round.name] = round.number
	return err
}

// read reads the message SagaChildren.
func (c *childrenJSON) read(message []byte) error {
	return wire.EachField(message, func(f wire.Field) error {
		switch n, b := f.Raw(); f.Number {
		case 1:
			c.Saga = string(b)
		case 2:
			c.Started = n
		case 3:
			c.Running = append(c.Running, n)
		}

		return nil
	})
}
