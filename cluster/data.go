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
)

// Reading stored values for an administrator. Package cluster/internal/records does the paging and the conversion, and sends its
// requests through Data.ask. That method picks a silo that can answer, over link.ServiceRecords. Puts, erasures, feeds and the
// commands for regions use it too.

// Data shows and changes what a cluster stores, as JSON. It needs none of the application's types. Its methods may be called from
// any goroutine, and require a majority of the silos. They fail with *NoSilo, or *Refused with ErrNotOperator or ErrNotNow.
type Data struct {
	Catalog
	// Elsewhere lists the kinds whose grains.State and journals are kept by a provider other than the ledger. Backups do not
	// include that data.
	Elsewhere []string

	operator *Operator
	ledgers  int // the number of ledgers besides ledger 0

	mu    sync.Mutex
	silos []string // the silos that answered the last inspection
}

// Data reads the schemas of the cluster. The result works until the Operator is closed, and knows the kinds that exist at the
// time of this call.
func (o *Operator) Data(ctx context.Context) (*Data, error) {
	d := &Data{operator: o}

	// An empty request asks for the schemas.
	reply, err := d.ask(ctx, "read", "the schemas", "", records.Request{})
	if err != nil {
		return nil, err
	}

	known, err := builds.Decode(reply.Known) // the schemas that the cluster knows
	if err != nil {
		return nil, fmt.Errorf("cluster: the schemas: %w", err)
	}

	d.Catalog = Catalog{records.NewCatalog(known)}
	d.ledgers = reply.Ledgers

	for _, k := range d.Kinds() {
		// Outside has the kinds that a provider keeps. A txn.State is in the ledger regardless.
		if slices.Contains(reply.Outside, k.Name) && slices.ContainsFunc(k.States, func(s StoredState) bool { return s.Is != "txn.State" }) {
			d.Elsewhere = append(d.Elsewhere, k.Name)
		}
	}

	return d, nil
}

// KeyQuery selects keys.
type KeyQuery struct {
	Kind   string // as [Catalog.Kind] takes it
	Prefix string
	From   string // the first key to return: the Next of the previous page
	Limit  int    // 100 by default, and 10,000 at most
}

// KeyPage is a part of the keys that a query selects, sorted by their bytes.
type KeyPage struct {
	Keys []string
	Next string // the first key of the next page; empty on the last one
}

// Keys lists the grains, variables or saga runs of a kind that have stored something. A provider may add grains that have stored
// nothing. A page of variables, or of states at a provider, reads all keys of its kind: to read everything, take a backup and use
// [OpenBackup].
func (d *Data) Keys(ctx context.Context, q KeyQuery) (KeyPage, error) {
	if q.Limit <= 0 {
		q.Limit = 100
	}
	keys, next, err := d.reader().Keys(ctx, q.Kind, q.Prefix, q.From, min(q.Limit, records.MostKeys))
	return KeyPage{keys, next}, err
}

// Get yields what is stored under a key. For a grain, that is its states, reminders and durable calls, and then the events of its
// journals. Each is read separately, so a transaction may commit between two reads. A variable is read at a majority of its
// replicas. Get does not activate a grain. An error ends the sequence. The error for a deleted variable is a variable.ErrDeleted.
//
// For a view, it yields one record with all elements, or with the rows of the key if that is not "". A key that is not a string
// is JSON. The rows of a key of a flow.OrderBy or StoreBy are in order. For any other read, the silo copies the whole view, and
// drops the copy afterwards. [Catalog.IsView] says how a view is named.
//
// A state that is not migrated yet is returned in its old version; after a rollback, it is returned in the version that the
// running build reads. The values of a variable are converted. For a kind that no silo declares, Get and [Data.Keys] show what
// the ledger has, and its variables are available only in a backup. Events of streams and dead letters are not shown.
func (d *Data) Get(ctx context.Context, kind, key string) iter.Seq2[Record, error] {
	return d.reader().Get(ctx, kind, key)
}

// EncodeRepair converts JSON to the encoding of the data of a saga's run, or of a signal's value if signal is not "". It stores
// nothing: siloctl sagas repair passes the result to the run. The JSON must be complete, and have the version in which [Data.Get]
// shows the value that it replaces. A program that has the saga's types calls Repair of txn.Run instead.
func (d *Data) EncodeRepair(ctx context.Context, saga, id, signal string, value json.RawMessage) ([]byte, error) {
	return d.reader().EncodeRepair(ctx, saga, id, signal, value)
}

// Query answers a query of a set, a map or a view, which are named as for [Data.Get]. The query and its page have the JSON form
// of docs/queries.md, and the limits in that document apply. Fields with json:"-" can be used, and are shown. A value that the
// silo cannot migrate is left out: Get says why.
func (d *Data) Query(ctx context.Context, kind, key, query string) (json.RawMessage, error) {
	return d.reader().Query(ctx, kind, key, query)
}

// ErrNoProvider is the error of [Data.All] if no silo can read the states that a provider keeps for the kind.
var ErrNoProvider = errors.New("no silo hosts the kind with its saved states and their schema")

// All is Get for each key of a kind in Elsewhere. It ends with ErrNoProvider where Get would show only what the ledger has.
//
// It reads one grain at a time within the grain's turn, so the records are not a consistent snapshot. Like [Data.Keys], it needs
// a state.Lister, and a silo that hosts the kind. A provider lists its keys in any order, so All has it list the whole kind for
// each 10,000 keys, and fails if that takes over a minute.
func (d *Data) All(ctx context.Context, kind string) iter.Seq2[Record, error] {
	reader := d.reader()
	reader.Ask = func(ctx context.Context, command, subject, first string, r records.Request) (records.Reply, error) {
		reply, err := d.ask(ctx, command, subject, first, r)
		if err == nil && reply.LedgerOnly {
			err = ErrNoProvider
		}
		return reply, err
	}

	return func(yield func(Record, error) bool) {
		if _, err := d.Kind(kind); err != nil {
			yield(Record{}, fmt.Errorf("%w: %w", ErrNoProvider, err))
			return
		}

		for from, more := "", true; more; {
			keys, next, err := reader.Keys(ctx, kind, "", from, records.MostKeys)
			if err != nil {
				yield(Record{}, err)
				return
			}

			for _, key := range keys {
				for r, err := range reader.Get(ctx, kind, key) {
					if !yield(r, err) || err != nil {
						return
					}
				}
			}

			from = next
			more = next != ""
		}
	}
}

func (d *Data) reader() records.Reader {
	return records.Reader{Catalog: d.kinds, Ledgers: d.ledgers, Ask: d.ask}
}

// recordsTimeout bounds one request. A feed switches to another silo sooner, after feedTimeout, because changes accumulate
// meanwhile.
const recordsTimeout, feedTimeout = time.Minute, 15 * time.Second

// A request's timeout grows by recordsTimeout for each bytesPerTimeout of its size, because a put (Data.Put) of a large variable
// takes many writes.
const bytesPerTimeout = 4 << 20

// ask sends r to the silo at the address first, unless that is empty, and then to each silo in turn until one answers. If a silo
// redirects to another (Reply.Elsewhere), that silo is asked next. If no silo can answer, ask starts over, for up to retryTimeLimit.
// It does not repeat a put that may have arrived. command and subject are used in error messages.
func (d *Data) ask(ctx context.Context, command, subject, first string, r records.Request) (reply records.Reply, err error) {
	request, err := json.Marshal(r)
	if err != nil {
		return reply, err
	}

	timeout := recordsTimeout
	if r.Feed != nil {
		timeout = feedTimeout
	}

	timeout += time.Duration(len(request)/bytesPerTimeout) * recordsTimeout
	for start, isRetry := time.Now(), false; ; isRetry = true {
		silos, err := d.silosUp(ctx, isRetry)
		if err != nil {
			return reply, err
		}

		var asked, reasons []string
		var lost records.Reply
		for next := append([]string{first}, silos...); len(next) > 0; {
			addr := next[0]
			next = next[1:]
			if addr == "" || slices.Contains(asked, addr) {
				continue
			}

			requestCtx, cancel := context.WithTimeout(ctx, timeout)
			reply, err = d.askOne(requestCtx, addr, request)
			cancel()

			switch {
			// The put may have arrived. putBatch (data_put.go) decides what to do with records whose outcome is unknown.
			case err != nil && r.Put != nil && !errors.Is(err, actor.ErrNotExecuted):
				d.forgetSilos()
				return records.Reply{Puts: slices.Repeat([]records.Done{{Unknown: true, Detail: err.Error()}}, len(r.Put.Records))}, nil
			case err != nil:
				if r.Feed != nil {
					d.forgetSilos() // otherwise the feed's next request would wait for this silo again
				}
				reply.Detail = err.Error()
			case reply.Feed != nil && reply.Feed.Lost: // another replica may remember older changes
				lost = reply
				reply.Detail = "it lacks the changes after the position"
			case reply.Status == link.AdminOK:
				return reply, nil
			case reply.Status == link.AdminDenied:
				return reply, &Refused{command, subject, ErrNotOperator, reply.Detail}
			case reply.Refusal != "":
				return reply, fmt.Errorf("cluster: %s %s: %s", command, subject, reply.Refusal)
			}

			asked = append(asked, addr)
			reasons = append(reasons, addr+": "+reply.Detail)
			next = append([]string{reply.Elsewhere}, next...)
		}

		// No silo has the changes after the feed's position. That result is accepted after a second round, or after retryTimeLimit.
		if lost.Feed != nil && (isRetry || time.Since(start) > retryTimeLimit) && ctx.Err() == nil {
			return lost, nil
		}

		if time.Since(start) > retryTimeLimit || !backoff.Sleep(ctx, retryInterval) {
			advice := "run siloctl status to see whether a majority of the silos is up, and has this release"
			return reply, &Refused{command, subject, ErrNotNow, strings.Join(append([]string{advice}, reasons...), "; ")}
		}
	}
}

func (d *Data) askOne(ctx context.Context, addr string, request []byte) (reply records.Reply, err error) {
	b, err := nodeOf(d.operator).Request(ctx, addr, link.ServiceRecords, request)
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

// silosUp returns the silos that answered the last inspection. It inspects again if there are none, or if refresh is set.
func (d *Data) silosUp(ctx context.Context, refresh bool) ([]string, error) {
	d.mu.Lock()
	silos := d.silos
	d.mu.Unlock() // not held over the requests: simulated time stands still while a goroutine waits for a mutex

	if !refresh && len(silos) > 0 {
		return silos, nil
	}

	nodeOf(d.operator).Resolve(ctx, d.operator.seeds...)
	ctx, cancel := context.WithTimeout(ctx, inspectTimeout)
	defer cancel()

	silos, err := d.operator.silosUp(ctx)
	d.mu.Lock()
	defer d.mu.Unlock()

	d.silos = silos
	return silos, err
}
