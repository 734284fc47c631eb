package cluster

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/actor"
	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/internal/builds"
	"github.com/martinelli-go/martinelli/cluster/internal/records"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// Data shows and changes what a cluster stores, as JSON. It needs none of the application's types. Its methods may be called from
// any goroutine, and require a majority of the silos. They fail with *NoSilo, or *Refused with ErrNotOperator or ErrNotNow.
type Data struct {
	Catalog

	operator *Operator
	ledgers  int // beside ledger 0

	mu    sync.Mutex
	silos []string // that were up
}

// Data reads the schemas of the cluster. The result works until the operator is closed, and knows the kinds of that moment.
func (o *Operator) Data(ctx context.Context) (*Data, error) {
	d := &Data{operator: o}
	reply, err := d.ask(ctx, "read", "the schemas", "", records.Request{})
	if err != nil {
		return nil, err
	}
	known, err := builds.Decode(reply.Known)
	if err != nil {
		return nil, fmt.Errorf("cluster: the schemas: %w", err)
	}
	d.Catalog, d.ledgers = Catalog{records.NewCatalog(known)}, reply.Ledgers
	return d, nil
}

// KeyQuery selects keys.
type KeyQuery struct {
	Kind   string // as [Catalog.Kind] takes it
	Prefix string
	From   string // the least key: the Next of the page before
	Limit  int    // 100 by default, and 10,000 at most
}

// KeyPage is a part of the keys that a query selects, sorted by their bytes.
type KeyPage struct {
	Keys []string
	Next string // the first key of the next page; empty on the last one
}

// Keys lists the grains, variables or runs of a kind that have stored something. A provider may add grains that have not. For
// each page, silos look at all states of their ledgers: to read everything, take a backup and use [OpenBackup].
func (d *Data) Keys(ctx context.Context, q KeyQuery) (KeyPage, error) {
	k, err := d.kinds.Find(q.Kind)
	if err != nil {
		return KeyPage{}, err
	}
	if q.Limit <= 0 {
		q.Limit = 100
	}
	limit, ledgers := min(q.Limit, records.MostKeys), d.ledgers
	list := records.List{Kind: k.Schema.Name, Variable: k.Schema.Is == wire.IsVariable, Prefix: []byte(q.Prefix), From: []byte(q.From), Limit: limit + 1}
	if list.Transactional = numbers(k, wire.IsTxnState); list.Variable {
		ledgers = 0
	}
	var keys []string
	for ; list.Ledger <= ledgers; list.Ledger++ {
		reply, err := d.ask(ctx, "list", list.Kind, "", records.Request{List: &list})
		if err != nil {
			return KeyPage{}, err
		}
		for _, key := range reply.Keys {
			keys = append(keys, string(key))
		}
	}
	slices.Sort(keys)
	if keys = slices.Compact(keys); len(keys) > limit {
		return KeyPage{keys[:limit], keys[limit]}, nil
	}
	return KeyPage{Keys: keys}, nil
}

// numbers returns those of the states of one sort.
func numbers(k *records.Kind, is wire.Sort) (all []uint32) {
	for _, p := range k.States() {
		if p.Is == is {
			all = append(all, p.Number)
		}
	}
	return all
}

// segmentsAtOnce is how many records of a journal one request loads. It divides the most that a journal has.
const segmentsAtOnce = 16

// Get yields what is stored under a key: of a grain its states, reminders and durable calls, and then the events of its journals.
// Each is read by itself, so a block may commit between two. A variable is read at a majority of its replicas. Get activates no
// grain. An error is the last thing that it yields.
func (d *Data) Get(ctx context.Context, kind, key string) iter.Seq2[Record, error] {
	return func(yield func(Record, error) bool) {
		k, err := d.kinds.Find(kind)
		if err == nil {
			err = k.CheckKey(key)
		}
		if err != nil {
			yield(Record{}, err)
			return
		}
		g := getting{Data: d, id: wire.NewID(k.Schema.Name, key), group: k.Schema.Group, yield: yield}
		switch k.Schema.Is {
		case wire.IsVariable:
			g.load(ctx, records.Load{Variable: true})
		case wire.IsSaga:
			g.load(ctx, records.Load{Numbers: []uint32{records.RunState}})
		default:
			g.load(ctx, records.Load{Numbers: numbers(k, wire.IsState), Durable: true})
			g.load(ctx, records.Load{Numbers: append(numbers(k, wire.IsTxnState), wire.ReminderState)})
			for _, journal := range numbers(k, wire.IsJournal) {
				g.loadJournal(ctx, journal)
			}
		}
	}
}

// getting is one Get.
type getting struct {
	*Data
	id    wire.ID
	group wire.Grouping
	yield func(Record, error) bool
	ended bool
}

func (g *getting) loadJournal(ctx context.Context, journal uint32) {
	var some []uint32
	for segment := range wire.SegmentsOf(journal) {
		if some = append(some, segment); len(some) < segmentsAtOnce {
			continue
		}
		if !g.load(ctx, records.Load{Numbers: some, Durable: true}) {
			return
		}
		some = nil
	}
}

// load yields some records, and says whether all of them are stored.
func (g *getting) load(ctx context.Context, l records.Load) bool {
	if g.ended || !l.Variable && len(l.Numbers) == 0 {
		return false
	}
	l.Kind, l.Key, l.Group = g.id.Kind(), []byte(g.id.Key()), g.group
	reply, err := g.ask(ctx, "get", g.id.String(), "", records.Request{Load: &l})
	if err != nil {
		g.yield(Record{}, err)
		g.ended = true
		return false
	}
	var all []Record
	for i, value := range reply.Values {
		if l.Variable {
			all = g.kinds.ShowVariable(g.id, value)
		} else if value != nil && i < len(l.Numbers) {
			all = append(all, g.kinds.Show(commit.StateKey{Grain: g.id, State: l.Numbers[i]}, value)...)
		}
	}
	g.ended = slices.ContainsFunc(all, func(r Record) bool { return !g.yield(r, nil) })
	return !slices.ContainsFunc(reply.Values, func(value []byte) bool { return value == nil })
}

// recordsTimeout bounds one request.
const recordsTimeout = time.Minute

// ask asks the silo at an address if there is one, and then one silo after the other. It begins again for a while if none can answer.
// It does not repeat a put that may have arrived.
func (d *Data) ask(ctx context.Context, order, about, first string, r records.Request) (reply records.Reply, err error) {
	request, err := json.Marshal(r)
	if err != nil {
		return reply, err
	}
	for began, again := time.Now(), false; ; again = true {
		silos, err := d.silosUp(ctx, again)
		if err != nil {
			return reply, err
		}
		var asked, reasons []string
		for next := append([]string{first}, silos...); len(next) > 0; {
			addr := next[0]
			if next = next[1:]; addr == "" || slices.Contains(asked, addr) {
				continue
			}
			switch reply, err = d.askOne(ctx, addr, request); {
			case err != nil && r.Put != nil && !errors.Is(err, actor.ErrNotExecuted):
				d.forgetSilos()
				return records.Reply{Puts: slices.Repeat([]records.Done{{Unknown: true, Detail: err.Error()}}, len(r.Put.Records))}, nil
			case err != nil:
				reply.Detail = err.Error()
			case reply.Status == link.AdminOK:
				return reply, nil
			case reply.Status == link.AdminDenied:
				return reply, &Refused{order, about, ErrNotOperator, reply.Detail}
			case reply.Refusal != "":
				return reply, fmt.Errorf("cluster: %s %s: %s", order, about, reply.Refusal)
			}
			asked, reasons, next = append(asked, addr), append(reasons, addr+": "+reply.Detail), append([]string{reply.Elsewhere}, next...)
		}
		if time.Since(began) > notNow || !backoff.Sleep(ctx, orderEvery) {
			advice := "run siloctl status to see whether a majority of the silos is up, and has this release"
			return reply, &Refused{order, about, ErrNotNow, strings.Join(append([]string{advice}, reasons...), "; ")}
		}
	}
}

func (d *Data) askOne(ctx context.Context, addr string, request []byte) (reply records.Reply, err error) {
	ctx, cancel := context.WithTimeout(ctx, recordsTimeout)
	defer cancel()
	b, err := d.operator.node.Request(ctx, addr, link.ServiceRecords, request)
	if err == nil {
		err = json.Unmarshal(b, &reply)
	}
	return reply, err
}

func (d *Data) forgetSilos() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.silos = nil
}

// silosUp returns the silos that have answered last. It asks anew if that has led nowhere.
func (d *Data) silosUp(ctx context.Context, anew bool) (_ []string, err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if anew || len(d.silos) == 0 {
		ctx, cancel := context.WithTimeout(ctx, inspectTimeout)
		defer cancel()
		d.silos, err = d.operator.silosUp(ctx)
	}
	return d.silos, err
}
