package cluster

import (
	"context"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/cluster/internal/records"
)

// ErrFeedPosition means that FeedOptions.After is not a position in a feed.
var ErrFeedPosition = records.ErrPosition

// Feed is a change feed: it delivers what a cluster commits, so that a reader can keep a copy. It has everything that grains and
// sagas store in the ledgers, and no variables. It is for one goroutine at a time, and works until its Operator is closed.
//
// It omits the events of streams, kinds whose generated code has no schema, and data that a provider other than the ledger keeps.
// A full resync (a "fresh copy" in the manual) delivers all current values from scratch. It skips intermediate values, so keep a
// history in a journal. The change for a new event of a journal repeats some earlier events. A deleted journal disappears
// gradually as its grain removes the events, newest first.
//
// While a feed is being read, a silo keeps the changes of the last 15 minutes in memory, up to 64 MiB of all kinds. Its replicas
// of ledgers share that memory, and each has at least 4 MiB. A change counts with its whole value and up to 300 bytes more. A
// reader that falls further behind gets a full resync. Each page of a resync delays the commits of its ledger while the leader
// collects the states that are not on disk yet, which silo.Config.StateCache bounds.
//
// A value that is deleted and not erased stays in that memory for up to 16 minutes, and so does the key of a deletion. After
// [Data.Erase], a reader that is behind gets deletions in place of the erased values. It then lacks that part of the earlier
// transactions, and needs no resync.
type Feed struct{ feed *records.Feed }

// FeedOptions specifies what a feed contains, and where it begins.
type FeedOptions struct {
	// Kinds are named as [Catalog.Kind] takes them. If it is empty, the feed has all grains and sagas, including those of later
	// builds.
	Kinds []string
	// After is the Position that the reader has stored with its copy. Without one, the feed begins with a copy of everything that
	// is stored.
	After string
}

// Change holds the current contents of one part of what a grain or a saga's run stores. Place identifies the part. Records
// replaces all earlier records of that part.
//
//	Kind, Key string
//	Place     uint32   // a state, some consecutive events of a journal, or all reminders and durable calls of the grain
//	Records   []Record // none after a deletion
type Change = records.Change

// FeedBatch is one step of a feed. A reader deletes what it has of the kinds in Drop, and then applies the Changes in order.
type FeedBatch struct {
	// Drop lists the kinds that are copied from scratch from here on, or that the feed no longer has. Why gives the reason, in
	// readable form.
	Drop []string
	Why  string
	// Changes with the same Kind, Key and Place are in the order of their commits. Each comes once, except while its kind is
	// being copied. After [Data.Erase], the earlier changes of an erased key come as deletions.
	Changes []Change
	// Position is empty while more batches must follow. Otherwise the reader's copy now has only complete transactions, each with
	// everything that it depends on. Store the position in one transaction with all batches since the previous position.
	Position string
	// AsOf comes with a Position. The copy has everything that was committed before that time, by this machine's clock.
	AsOf time.Time
}

// Feed opens a feed. It fails as the methods of [Data] do, or with grains.ErrNoSuchKind or ErrFeedPosition. A position of another
// cluster is an ErrOtherCluster, and a restored cluster counts as another cluster. A position that is too old leads to a full
// resync.
func (o *Operator) Feed(ctx context.Context, options FeedOptions) (*Feed, error) {
	f, err := records.OpenFeed(ctx, (&Data{operator: o}).ask, options.Kinds, options.After)
	if err != nil {
		return nil, err
	}
	return &Feed{f}, nil
}

// Next returns about a megabyte of stored values at most. It does not wait for changes, so pause after a batch with a Position.
// Every ledger must have a leader. An error loses nothing: call Next again, unless it is an ErrOtherCluster.
func (f *Feed) Next(ctx context.Context) (FeedBatch, error) {
	b, err := f.feed.Next(ctx)
	return FeedBatch(b), err
}

// Kinds describes the kinds that the feed has, as of its last batch.
func (f *Feed) Kinds() (all []StoredKind) {
	for _, k := range f.feed.Kinds() {
		all = append(all, storedKind(k))
	}
	return all
}

// Elsewhere lists the kinds in Kinds whose grains.State and journals are not followed, because another provider keeps them.
func (f *Feed) Elsewhere() (kinds []string) {
	for _, k := range f.feed.Kinds() {
		if slices.Contains(f.feed.Provided, k.Schema.Name) {
			kinds = append(kinds, k.Schema.Name)
		}
	}

	return kinds
}
