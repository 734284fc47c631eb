package records

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/martinelli-go/martinelli/cluster/internal/builds"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// This file is the reader's side of a feed (change data capture), for package cluster. Each call of Next does one of three things.
// It takes the next cut of all ledgers (advance, feed_cut.go), copies a page of a kind that the reader lacks (copyPage), or reads
// again the writes that did not fit into the last batch (readAgain). If no silo has the changes after the reader's position, the
// feed copies all kinds from scratch.
//
// A cut is a consistent cut: a point in each ledger's log, such that each transaction is entirely before it or entirely after it.

// ErrPosition means that a string is not a valid position of a feed.
var ErrPosition = errors.New("no feed has issued this position: start without a position")

var errChangesLost = errors.New("no silo has the changes after the position")

// Change holds the current contents of one ledger record of a grain or of a saga's run. Place is the number of that record.
type Change struct {
	Kind, Key string
	Place     uint32
	Records   []Record
}

// Batch is one step of a feed, as in cluster.FeedBatch. The reader deletes its rows of the kinds in Drop, for the reason Why, and
// then applies Changes. Position is set once the reader's copy is consistent. The copy then has everything that was committed
// before AsOf.
type Batch struct {
	Drop     []string
	Why      string
	Changes  []Change
	Position string
	AsOf     time.Time
}

// position is the only state that a reader keeps between its uses of a feed. It is stored as JSON.
type position struct {
	Cluster string
	Marks   []commit.Point // by ledger
	// Kinds maps each kind of which the reader has rows to the hash of the schemas that produced those rows.
	Kinds map[string]string
}

// Feed follows all ledgers. Silos keep nothing for one reader.
//
// A feed copies a kind in pages that are read at different times, and delivers the changes between the pages. A page is never
// older than a change that was delivered before it, and the cut after the last page includes everything in any page. So at that
// point the reader has exactly the states of that cut.
//
// A batch has only values that were read during its call of Next, because older ones may have been erased since.
type Feed struct {
	Catalog  *Catalog
	Provided []string // the kinds whose states a provider other than the ledger stores

	ask      Ask
	selected []string // empty means all kinds
	cluster  string
	kinds    map[string]string // see position.Kinds

	backlogs   []backlog // by ledger
	begun      bool      // the backlogs have their starting points
	dropReason string    // why the reader must drop all its rows; empty once the reader has been notified
	outdated   bool      // Catalog may be out of date

	writes    []pendingWrite // from a cut or a page, and not delivered yet
	pages     []FeedRequest  // the next page of each kind and ledger that is being copied
	copyUntil time.Time      // until then, pages take priority over the next cut; zero before the first page after a cut
	asOf      time.Time      // when the last cut began; zero if a page has followed it
}

// copyTime is how long a feed copies between two cuts.
const copyTime = time.Second

// OpenFeed reads the schemas. Kinds are named as [Catalog.Find] takes them.
func OpenFeed(ctx context.Context, ask Ask, kinds []string, after string) (*Feed, error) {
	var p position
	if after != "" && (json.Unmarshal([]byte(after), &p) != nil || p.Cluster == "") {
		return nil, ErrPosition
	}

	f := &Feed{ask: ask, cluster: p.Cluster, kinds: p.Kinds, begun: after != ""}
	if err := f.readSchemas(ctx); err != nil {
		return nil, err
	}

	if !f.begun {
		f.dropReason = "this is the first copy"
	} else if len(p.Marks) != len(f.backlogs) {
		return nil, ErrPosition
	}

	for i, point := range p.Marks {
		f.backlogs[i] = backlog{delivered: point, read: point}
	}

	for _, name := range kinds {
		k, err := f.Catalog.Find(name)
		if err != nil {
			return nil, err
		}
		if k.Schema.Is == wire.IsVariable {
			return nil, fmt.Errorf("%w: %s is a variable, and a feed has only grains and sagas. Use siloctl export for it", wire.ErrNoSuchKind, k.Schema.Name)
		}

		f.selected = append(f.selected, k.Schema.Name)
	}

	return f, nil
}

// Kinds returns the kinds that the feed includes.
func (f *Feed) Kinds() []*Kind {
	return slices.DeleteFunc(f.Catalog.Kinds(), func(k *Kind) bool {
		return k.Schema.Is == wire.IsVariable || len(f.selected) > 0 && !slices.Contains(f.selected, k.Schema.Name)
	})
}

// Next returns the next batch. After an error it may be called again.
func (f *Feed) Next(ctx context.Context) (b Batch, err error) {
	freshWrites := math.MaxInt // how many of the writes this call has read
	switch {
	case len(f.writes) > 0:
		freshWrites, err = f.readAgain(ctx)
		// Pages are copied for copyTime, and then the feed takes a cut. If the reader has yet to be told to drop its rows
		// (dropReason), the cut comes first.
	case f.dropReason == "" && len(f.pages) > 0 && (f.copyUntil.IsZero() || time.Now().Before(f.copyUntil)):
		err = f.copyPage(ctx)
	default:
		err = f.advance(ctx)
		if err == nil {
			b.Drop, b.Why = f.planCopies()
		}
	}

	if errors.Is(err, errChangesLost) {
		f.begun, f.dropReason, f.writes = false, errChangesLost.Error(), nil
		err = f.advance(ctx)
		if err == nil {
			b.Drop, b.Why = f.planCopies()
		}
	}

	if err != nil {
		return Batch{}, err
	}

	for bytesLeft := FeedPage; bytesLeft > 0 && len(f.writes) > 0 && len(b.Changes) < freshWrites; f.writes = f.writes[1:] {
		w := f.writes[0]
		c := Change{Kind: w.Kind, Key: string(w.Key), Place: w.Number}
		if !w.Deleted {
			c.Records = f.Catalog.Show(w.StateKey(), w.Value)
		}

		b.Changes = append(b.Changes, c)
		bytesLeft = bytesLeft - w.Size()
	}

	b.Changes = slices.DeleteFunc(b.Changes, func(c Change) bool { return IsInternalToSaga(c.Kind, c.Place) })

	// The reader gets a position only when it has exactly the states of a cut: no write or page is pending, and no page has
	// followed the cut.
	if len(f.writes)+len(f.pages) == 0 && !f.asOf.IsZero() {
		b.Position = f.position()
		b.AsOf = f.asOf
	}

	return b, nil
}

// readAgain refreshes the first pending writes from a replica's buffer of recent log entries, and returns how many it has
// refreshed.
func (f *Feed) readAgain(ctx context.Context) (n int, _ error) {
	first := f.writes[0]
	q := FeedRequest{Op: FeedRead, Ledger: first.ledger, Kinds: f.selected, After: first.after, Until: first.pos}
	for q.After.Pos < q.Until {
		reply, err := f.request(ctx, f.backlogs[q.Ledger].leader, q)
		if err != nil {
			return 0, err
		}

		for _, e := range reply.Feed.Entries {
			for ; n < len(f.writes) && f.writes[n].ledger == q.Ledger && f.writes[n].pos == e.Pos; n++ {
				w := &f.writes[n]
				if w.step >= len(e.Steps) || w.write >= len(e.Steps[w.step].Writes) {
					return 0, errChangesLost
				}
				w.Stored = e.Steps[w.step].Writes[w.write]
			}
		}

		q.After = reply.Feed.Reached
	}

	if n == 0 {
		return 0, errChangesLost
	}

	return n, nil
}

func (f *Feed) position() string {
	p := position{Cluster: f.cluster, Kinds: f.kinds}
	for _, b := range f.backlogs {
		p.Marks = append(p.Marks, b.delivered)
	}

	text, _ := json.Marshal(p) // cannot fail: only numbers and strings
	return string(text)
}

// advance takes the next cut, and puts its writes into f.writes. A backlog (feed_cut.go) holds the entries of one ledger from the
// end of the last cut (backlog.delivered) up to backlog.read. The first round of reads determines the minimum extent of the cut.
// With several ledgers a second round follows, which waits until all prepared transactions have ended (Settled). So the second
// round includes all steps of the transactions in the first round.
func (f *Feed) advance(ctx context.Context) error {
	start := time.Now()
	for i, b := range f.backlogs {
		f.backlogs[i] = backlog{delivered: b.delivered, read: b.delivered, leader: b.leader}
	}

	if !f.begun {
		if err := f.readAll(ctx, FeedRequest{Op: FeedBegin}); err != nil {
			return err
		}
		f.begun = true
		f.outdated = true
	}

	if err := f.readAll(ctx, FeedRequest{Op: FeedRead, Kinds: f.selected}); err != nil {
		return err
	}

	var minPoints []commit.Point
	for _, b := range f.backlogs {
		minPoints = append(minPoints, b.read)
	}

	if len(f.backlogs) > 1 {
		if err := f.readAll(ctx, FeedRequest{Op: FeedRead, Kinds: f.selected, Settled: true}); err != nil {
			return err
		}
	}

	if f.outdated || slices.ContainsFunc(f.backlogs[0].entries, func(e Entry) bool { return e.Schemas }) {
		if err := f.readSchemas(ctx); err != nil {
			return err
		}
	}

	f.writes = cut(f.backlogs, minPoints)
	f.asOf = start
	f.copyUntil = time.Time{}

	return nil
}

// readAll fills the backlogs.
func (f *Feed) readAll(ctx context.Context, first FeedRequest) error {
	reads, ctx := errgroup.WithContext(ctx)
	for i := range f.backlogs {
		reads.Go(func() error {
			b := &f.backlogs[i]
			q := first
			for q.Ledger = i; ; {
				q.After = b.read
				reply, err := f.request(ctx, b.leader, q)
				if err != nil {
					return err
				}

				page := reply.Feed
				if q.Op == FeedBegin {
					*b = backlog{delivered: page.Reached}
				}

				b.entries, b.read, b.leader = append(b.entries, page.Entries...), page.Reached, page.Leader
				q.Until = page.Until
				if b.read.Pos >= q.Until {
					return nil
				}
			}
		})
	}

	return reads.Wait()
}

// planCopies is called after each cut. It returns the kinds whose rows the reader must drop, and plans a new copy of each such
// kind that the feed still includes.
func (f *Feed) planCopies() (drop []string, reason string) {
	current := map[string]string{}
	for _, k := range f.Kinds() {
		current[k.Schema.Name] = k.schemaHash
	}

	all := maps.Clone(current)
	maps.Copy(all, f.kinds)
	isRetained := func(kind string) bool {
		return f.dropReason == "" && current[kind] != "" && current[kind] == f.kinds[kind]
	}
	f.pages = slices.DeleteFunc(f.pages, func(q FeedRequest) bool { return !isRetained(q.From.Kind) })
	f.writes = slices.DeleteFunc(f.writes, func(w pendingWrite) bool { return !isRetained(w.Kind) }) // the new copy will include them

	drop = slices.DeleteFunc(slices.Sorted(maps.Keys(all)), isRetained)
	for _, kind := range drop {
		for ledger := 0; current[kind] != "" && ledger < len(f.backlogs); ledger++ {
			f.pages = append(f.pages, FeedRequest{Op: FeedCopy, Ledger: ledger, From: Stored{Kind: kind}})
		}
	}

	reason = f.dropReason
	if reason == "" && len(drop) > 0 {
		reason = "these kinds are new, changed or removed"
	}

	f.kinds = current
	f.dropReason = ""
	return drop, reason
}

func (f *Feed) copyPage(ctx context.Context) error {
	q := &f.pages[0]
	b := f.backlogs[q.Ledger]
	q.After = b.read

	if f.copyUntil.IsZero() {
		f.copyUntil = time.Now().Add(copyTime)
	}

	reply, err := f.request(ctx, b.leader, *q)
	if err != nil {
		return err
	}

	for _, state := range reply.Feed.States {
		f.writes = append(f.writes, pendingWrite{Stored: state}) // a page fits into one batch
	}

	f.asOf = (time.Time{})
	if reply.Feed.Next != nil {
		q.From = *reply.Feed.Next
	} else {
		f.pages = f.pages[1:]
	}

	return nil
}

func (f *Feed) readSchemas(ctx context.Context) error {
	reply, err := f.request(ctx, "", FeedRequest{Op: FeedSchemas})
	if err != nil {
		return err
	}

	known, err := builds.Decode(reply.Known)
	if err != nil {
		return fmt.Errorf("cluster: the schemas: %w", err)
	}

	if f.backlogs == nil {
		f.cluster = reply.Feed.Cluster
		f.backlogs = make([]backlog, 1+reply.Ledgers)
	}

	f.Catalog = NewCatalog(known)
	f.Provided = reply.Feed.Provided
	f.outdated = false

	return nil
}

func (f *Feed) request(ctx context.Context, first string, q FeedRequest) (Reply, error) {
	reply, err := f.ask(ctx, "follow", fmt.Sprint("ledger ", q.Ledger), first, Request{Feed: &q})
	switch {
	case err != nil:
	case reply.Feed == nil:
		err = errors.New("a silo has a release without feeds: upgrade it")
	case f.cluster != "" && reply.Feed.Cluster != f.cluster:
		err = otherClusterError{f.cluster, reply.Feed.Cluster}
	case reply.Feed.Lost:
		err = errChangesLost
	}

	return reply, err
}

// otherClusterError is a wire.ErrOtherCluster.
type otherClusterError struct{ followed, found string }

func (o otherClusterError) Error() string {
	return fmt.Sprintf("the feed is of cluster %s, and the silos are of cluster %s. Check their addresses. A restored cluster needs a fresh copy",
		o.followed, o.found)
}

func (otherClusterError) Unwrap() error { return wire.ErrOtherCluster }
