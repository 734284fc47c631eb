package records

import (
	"cmp"
	"context"
	"fmt"
	"iter"
	"slices"

	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// Ask sends a request to some silo, preferably the one at the address first. operation and subject describe the request in
// errors.
type Ask func(ctx context.Context, operation, subject, first string, r Request) (Reply, error)

// Reader lists stored values and renders them as JSON, for an administrator or for the dashboard. Catalog.Show renders the stored
// bytes. A Show request asks a silo for JSON that needs the application's code.
type Reader struct {
	Catalog *Catalog
	Ledgers int // not counting ledger 0
	Ask     Ask
}

// Keys returns a page of a kind's keys, and the first key of the next page.
func (d Reader) Keys(ctx context.Context, kind, prefix, from string, limit int) (keys []string, next string, err error) {
	k, err := d.Catalog.Find(kind)
	if err != nil {
		return nil, "", err
	}

	ledgers := d.Ledgers
	list := List{Kind: k.Schema.Name, Variable: k.Schema.Is == wire.IsVariable, Prefix: []byte(prefix), From: []byte(from), Limit: limit + 1}
	list.Transactional = stateNumbers(k, wire.IsTxnState)

	if list.Variable {
		ledgers = 0
	}

	for ; list.Ledger <= ledgers; list.Ledger++ {
		reply, err := d.Ask(ctx, "list", list.Kind, "", Request{List: &list})
		if err != nil {
			return nil, "", err
		}

		for _, key := range reply.Keys {
			keys = append(keys, string(key))
		}
	}

	slices.Sort(keys)
	keys = slices.Compact(keys)
	if len(keys) > limit {
		return keys[:limit], keys[limit], nil
	}

	return keys, "", nil
}

// stateNumbers returns the numbers of the kind's states of one type, such as wire.IsTxnState.
func stateNumbers(k *Kind, partType wire.Sort) (all []uint32) {
	for _, p := range k.States() {
		if p.Is == partType {
			all = append(all, p.Number)
		}
	}

	return all
}

// segmentsPerRequest is how many segments of a journal one request loads. It divides the maximum number of segments of a journal.
const segmentsPerRequest = 16

// Get yields what is stored under a key. An error is the last thing that it yields.
func (d Reader) Get(ctx context.Context, kind, key string) iter.Seq2[Record, error] {
	return func(yield func(Record, error) bool) {
		if view, ok := d.Catalog.View(kind); ok {
			reply, err := d.requestJSON(ctx, Show{Kind: view, Key: []byte(key), Version: 1})
			yield(Record{Kind: view, Key: key, Is: IsView, Value: reply.Shown}, err)
			return
		}

		k, err := d.Catalog.Find(kind)
		if err == nil {
			err = k.CheckKey(key)
		}

		if err != nil {
			yield(Record{}, err)
			return
		}

		g := keyLoader{Reader: d, id: wire.NewID(k.Schema.Name, key), group: k.Schema.Group, yield: yield}
		switch k.Schema.Is {
		case wire.IsVariable:
			g.load(ctx, Load{Variable: true})
		case wire.IsSaga:
			g.load(ctx, Load{Numbers: []uint32{RunState}})
		default:
			g.load(ctx, Load{Numbers: stateNumbers(k, wire.IsState), Durable: true})
			g.load(ctx, Load{Numbers: append(stateNumbers(k, wire.IsTxnState), wire.ReminderState)})
			for _, journal := range stateNumbers(k, wire.IsJournal) {
				g.loadJournal(ctx, journal)
			}
		}
	}
}

// State returns what a grain has stored in one field that is not a journal. With wire.ReminderState it returns the grain's
// reminders and durable calls.
func (d Reader) State(ctx context.Context, k *Kind, key string, number uint32) (all []Record, err error) {
	g := keyLoader{Reader: d, id: wire.NewID(k.Schema.Name, key), group: k.Schema.Group, yield: func(r Record, failure error) bool {
		all = append(all, r)
		err = failure
		return true
	}}

	g.load(ctx, Load{Numbers: []uint32{number}, Durable: slices.Contains(stateNumbers(k, wire.IsState), number)})
	return all, err
}

// Pending is a reminder or a durable call, with what its Record leaves out.
type Pending struct {
	Record
	ID uint64 // as in wire.Reminder
	// Failed is how many attempts had failed when the call was postponed. It is zero for other work.
	Failed int64
	// Delayed reports whether it is a delayed call.
	Delayed bool
}

// Pending returns the reminders and durable calls of a grain.
func (d Reader) Pending(ctx context.Context, k *Kind, key string) (all []Pending, _ error) {
	id := wire.NewID(k.Schema.Name, key)
	load := Load{Kind: id.Kind(), Key: []byte(key), Group: k.Schema.Group, Numbers: []uint32{wire.ReminderState}}
	reply, err := d.Ask(ctx, "get", id.String(), "", Request{Load: &load})
	if err != nil || len(reply.Values) == 0 || reply.Values[0] == nil {
		return nil, err
	}

	stored := reply.Values[0]
	reminders, _ := wire.ReminderCodec.Decode(stored) // Show reports the error.
	for i, r := range d.Catalog.Show(commit.StateKey{Grain: id, State: wire.ReminderState}, stored) {
		p := Pending{Record: r}
		if i < len(reminders) {
			p.ID = reminders[i].ID
			p.Delayed = reminders[i].IsDelayed()
			// A postponed call stores its number of failures as a negative Tries.
			p.Failed = int64(max(-reminders[i].Schedule.Tries, 0))
		}
		all = append(all, p)
	}

	return all, nil
}

// Query returns the page of a query of a set, a map or a view.
func (d Reader) Query(ctx context.Context, kind, key, query string) ([]byte, error) {
	view, isView := d.Catalog.View(kind)
	s := Show{Kind: view, Key: []byte(key), Query: []byte(cmp.Or(query, "{}")), Version: 1}
	if !isView {
		k, err := d.Catalog.Find(kind)
		if err != nil {
			return nil, err
		}

		value := k.findPart(isValue)
		if k.Schema.Is != wire.IsVariable || value == nil {
			return nil, fmt.Errorf("a query reads a set, a map or a view. Declare a view of %s, and query that", k.Schema.Name)
		}

		s.Kind, s.Version = k.Schema.Name, value.Version()
	}

	reply, err := d.requestJSON(ctx, s)
	return reply.Shown, err
}

func (d Reader) requestJSON(ctx context.Context, s Show) (Reply, error) {
	reply, err := d.Ask(ctx, "get", s.Kind, "", Request{Show: &s})
	if err == nil && reply.Shown == nil {
		err = fmt.Errorf("a silo of an earlier release cannot show %s: finish the upgrade", s.Kind)
	}
	return reply, err
}

// keyLoader holds the state of one call to Get.
type keyLoader struct {
	Reader
	id    wire.ID
	group wire.Grouping
	yield func(Record, error) bool
	ended bool
}

// loadJournal loads the segments of a journal in their order, and stops after the first request in which one is missing.
func (g *keyLoader) loadJournal(ctx context.Context, journal uint32) {
	var batch []uint32
	for segment := range wire.SegmentsOf(journal) {
		batch = append(batch, segment)
		if len(batch) < segmentsPerRequest {
			continue
		}
		if !g.load(ctx, Load{Numbers: batch, Durable: true}) {
			return
		}

		batch = nil
	}
}

// load yields the requested records, and reports whether all of them exist.
func (g *keyLoader) load(ctx context.Context, l Load) bool {
	if g.ended || !l.Variable && len(l.Numbers) == 0 {
		return false
	}

	l.Kind, l.Key, l.Group = g.id.Kind(), []byte(g.id.Key()), g.group
	reply, err := g.Ask(ctx, "get", g.id.String(), "", Request{Load: &l})
	if err == nil && reply.Deleted {
		err = fmt.Errorf("%.300v: %w", g.id, wire.ErrDeleted)
	}

	var all []Record
	if err == nil && l.Variable && len(reply.Values) > 0 {
		all, err = g.ShowVariable(ctx, g.id, reply.Values...)
	}

	if err != nil {
		g.yield(Record{}, err)
		g.ended = true
		return false
	}

	for i, value := range reply.Values {
		if value != nil && i < len(l.Numbers) {
			all = append(all, g.Catalog.Show(commit.StateKey{Grain: g.id, State: l.Numbers[i]}, value)...)
		}
	}

	g.ended = slices.ContainsFunc(all, func(r Record) bool { return !g.yield(r, nil) })
	return !slices.ContainsFunc(reply.Values, func(value []byte) bool { return value == nil })
}
