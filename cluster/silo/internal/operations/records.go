package operations

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/martinelli-go/martinelli/actor"
	"github.com/martinelli-go/martinelli/cluster/internal/builds"
	"github.com/martinelli-go/martinelli/cluster/internal/records"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/state"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
	txnhost "github.com/martinelli-go/martinelli/txn/host"
)

// This file is the handler of link.ServiceRecords, whose requests and replies are JSON. answerRecords dispatches them. Listing
// keys and loading values is done here, and the other requests in their own files. There are three types of failure: a permanent
// error, the address of a silo that can answer, or an error after which the caller retries.

// redirectError is the error for a request that only another silo can answer. Its value is that silo's address.
type redirectError string

func (e redirectError) Error() string { return "silo " + string(e) + " has the grain" }

// permanentError is an error that retrying cannot fix: every silo would return it, now and later.
type permanentError struct{ error }

// ServeRecords is the handler of link.ServiceRecords.
func (s *Admin) ServeRecords(ctx context.Context, from actor.Peer, payload []byte) ([]byte, error) {
	var r records.Request
	isAdmin := s.Administrators.Include(from)
	if isAdmin || from.Silo {
		if err := json.Unmarshal(payload, &r); err != nil {
			return nil, err
		}
	}

	// Any silo may send Events, ForRegion, ForAccounts and History. The request is then reduced to that field, so it can request
	// nothing else.
	if r.Events != nil { // applications delete events, even in a cluster that has no administrators
		r = records.Request{Events: r.Events}
	} else if r.ForRegion != "" && from.Silo {
		r = records.Request{ForRegion: r.ForRegion}
	} else if r.ForAccounts != nil && from.Silo {
		r = records.Request{ForAccounts: r.ForAccounts}
	} else if r.History && from.Silo {
		r = records.Request{History: true}
	} else if !isAdmin {
		s.Self.Log.Warn("refused: stored values for somebody who has not proved to be an administrator", "from", from.Addr, "principal", from.Principal)
		return json.Marshal(records.Reply{Status: link.AdminDenied, Detail: s.Administrators.Denial(from)})
	}

	reply, err := s.answerRecords(ctx, from, r)
	reply.Status = link.AdminOK
	if err != nil {
		failed := failure(err)
		reply = records.Reply{Status: link.AdminLater, Detail: failed.Detail, Elsewhere: failed.Elsewhere, Refusal: failed.Refusal}
	}

	return json.Marshal(reply)
}

// failure converts an error into a result that tells the administrator whether and where to retry.
func failure(err error) records.Done {
	if errors.As(err, new(permanentError)) || errors.As(err, new(*txnhost.Misplaced)) || errors.Is(err, wire.ErrTooLarge) {
		return records.Done{Refusal: err.Error()}
	}
	addr, _ := errors.AsType[redirectError](err)
	return records.Done{Detail: err.Error(), Elsewhere: string(addr)}
}

func (s *Admin) answerRecords(ctx context.Context, from actor.Peer, r records.Request) (reply records.Reply, err error) {
	select {
	case <-s.Membership.Serving():
	default:
		return reply, errors.New("it is joining its cluster")
	}

	switch {
	case r.Feed != nil && r.Feed.Op != records.FeedSchemas:
		reply.Feed, err = s.Feeds.Answer(ctx, *r.Feed)
	case r.Events != nil:
		// Answer does this silo's part in deleting the events of a stream's key.
		reply.Awaited, err = s.Hosts.Deletions.Answer(ctx, *r.Events)
	case r.Failing != nil:
		reply.Failures = s.localFailures(*r.Failing)
	case r.List != nil:
		reply.Scanned, err = s.scan(ctx, *r.List)
		if reply.Scanned == nil && err == nil {
			reply.Keys, err = s.list(ctx, *r.List)
		}
		reply.LedgerOnly = r.List.Ledger == 0 && s.lacksProvider(r.List.Kind)
	case r.Load != nil && r.Load.Variable:
		return s.loadVariable(ctx, wire.NewID(r.Load.Kind, string(r.Load.Key)))
	case r.Load != nil:
		reply.Values, err = s.load(ctx, *r.Load)
		reply.LedgerOnly = r.Load.Durable && s.lacksProvider(r.Load.Kind)
	case r.Show != nil:
		return s.show(ctx, *r.Show)
	case r.Put != nil:
		reply.Puts, err = putRequest{s, r.Put.Rule, from, false}.putAll(ctx, r.Put.Records)
	case r.Check != nil:
		reply.Puts, err = putRequest{s, r.Check.Rule, from, true}.putAll(ctx, r.Check.Records)
	case r.Erase != nil:
		reply.Erased = new(records.Erased)
		*reply.Erased, err = s.erase(ctx, from, *r.Erase, false)
	case r.ForAccounts != nil:
		reply.Erased = new(records.Erased)
		*reply.Erased, err = s.erase(ctx, from, *r.ForAccounts, true)
	case r.Accounts != nil:
		reply.Accounts, err = s.handleAccounts(ctx, from, *r.Accounts)
	case r.Revoke != "":
		reply.Ordered = true
		err = s.revoke(ctx, from, r.Revoke)
	case r.ForRegion != "":
		reply.Erased = new(records.Erased)
		*reply.Erased, err = s.eraseForRegion(ctx, r.ForRegion)
	case r.Requests != nil || r.History:
		reply.Activity = s.Activity.Report(r.Requests)
	case r.Region != nil:
		reply.Ordered = true
		err = s.changeRegion(ctx, from, *r.Region)
	default:
		// A request without a field asks for the schemas, and so does a feed's FeedSchemas.
		reply.Ledgers = s.Ledgers.Layout.Count
		reply.Known, reply.Outside, err = s.schemas(ctx)
		if err == nil && r.Feed != nil {
			reply.Feed, err = s.Feeds.Answer(ctx, *r.Feed)
		}
	}

	return reply, err
}

// schemas returns the cluster's record of its schemas, and the kinds whose states may be outside of the ledgers.
func (s *Admin) schemas(ctx context.Context) (encoded []byte, outside []string, _ error) {
	if err := s.Hosts.Leaders.CatchUp(ctx); err != nil {
		return nil, nil, err
	}

	known, err := builds.Read(s.Ledgers.Ledger.Get)
	for kind := range known.Kinds {
		if s.Backfill.States.MayBeOutside(kind) {
			outside = append(outside, kind)
		}
	}

	return known.Encode(), outside, err
}

// checkHolder returns a [redirectError] if another silo holds the slot of a grain, and nil if this silo does.
func (s *Admin) checkHolder(id wire.ID) error {
	switch holder, ok := s.Membership.Standing().Table().OwnerOfSlot(id.Kind(), s.Hosts.Grains.Slot(id)); {
	case !ok:
		return fmt.Errorf("no silo has %.300v at the moment", id)
	case holder.ID != s.Self.ID:
		return redirectError(holder.Addr)
	}

	return nil
}

// hostsKind reports whether this silo hosts a kind. If only other silos do, the error is a redirectError that names one of them.
func (s *Admin) hostsKind(kind string) (bool, error) {
	var other error
	for _, m := range s.Membership.Standing().Table().Living() {
		if m.Hosts(kind) && m.ID == s.Self.ID {
			return true, nil
		} else if m.Hosts(kind) {
			other = redirectError(m.Addr)
		}
	}

	return false, other
}

// providers returns the providers other than the ledger that may have the durable states of a kind. It returns none for a
// kind that no silo hosts.
func (s *Admin) providers(ctx context.Context, kind string) ([]state.Provider, error) {
	if isLocal, err := s.hostsKind(kind); !isLocal || len(s.Backfill.States.DurableFields(kind)) == 0 {
		return nil, err
	}
	return s.externalProviders(ctx, kind)
}

// lacksProvider reports whether this silo cannot know the providers of a kind: it does not host the kind, or the kind has no
// durable field.
func (s *Admin) lacksProvider(kind string) bool {
	isLocal, _ := s.hostsKind(kind)
	return !isLocal || len(s.Backfill.States.DurableFields(kind)) == 0
}

// externalProviders is like providers, for a kind that this silo hosts and that has or had durable states. While the states are
// moving from one provider to another (txnhost.Move), it returns both.
func (s *Admin) externalProviders(ctx context.Context, kind string) ([]state.Provider, error) {
	provider, err := s.Backfill.States.Of(ctx, kind)
	found := []state.Provider{provider}
	if move, ok := provider.(*txnhost.Move); ok {
		found = []state.Provider{move.From(), move.To()}
	}

	return slices.DeleteFunc(found, func(p state.Provider) bool {
		_, isLedger := p.(*txnhost.States)
		return isLedger || p == state.Ledger
	}), err
}

// keyPage collects the smallest keys that a list asks for, in bounded memory.
type keyPage struct {
	records.List
	keys []string
	full bool // Limit keys have been collected, so any key after the last one is ignored
}

// add accepts keys in any order. It collects up to twice Limit of them, and then sorts and truncates.
func (p *keyPage) add(key string) {
	beyond := p.full && key >= p.keys[p.Limit-1]
	if beyond || key < string(p.From) || !strings.HasPrefix(key, string(p.Prefix)) {
		return
	}

	p.keys = append(p.keys, key)
	if len(p.keys) >= 2*p.Limit {
		p.sort()
	}
}

func (p *keyPage) sort() {
	slices.Sort(p.keys)
	p.keys = slices.Compact(p.keys)
	p.full = len(p.keys) >= p.Limit
	if p.full {
		p.keys = p.keys[:p.Limit]
	}
}

// list returns the smallest keys of a kind, starting at l.From. The caller sends one request per ledger. The request for ledger 0
// also returns the keys in external providers.
func (s *Admin) list(ctx context.Context, l records.List) (keys [][]byte, err error) {
	l.Limit = min(max(l.Limit, 1), records.MostKeys+1)
	p := &keyPage{List: l}
	if l.Variable {
		err = s.listVariables(ctx, p)
	} else {
		err = s.listLedger(ctx, p)
		if err == nil && l.Ledger == 0 {
			err = s.listProviders(ctx, p)
		}
	}

	p.sort()
	for _, key := range p.keys {
		keys = append(keys, []byte(key))
	}

	return keys, err
}

func (s *Admin) listVariables(ctx context.Context, p *keyPage) error {
	keys, err := s.Hosts.Engine.Keys(ctx, p.Kind)
	for _, key := range keys {
		p.add(key)
	}
	return err
}

// upToDateLedger returns this silo's replica of a ledger, once it has everything that was committed before the call.
func (s *Admin) upToDateLedger(ctx context.Context, number int) (*commit.Ledger, error) {
	ledger := s.Ledgers.Ledger
	group := s.Ledgers.LedgerLog
	if r := s.Ledgers.Replica(number); r != nil {
		ledger = r.Ledger
		group = r.Group
	} else if number != 0 {
		return nil, fmt.Errorf("it has no replica of ledger %d", number)
	}

	pos, err := s.Hosts.Blocks.Position(ctx, number)
	if err == nil {
		waitCtx, cancel := context.WithTimeout(ctx, s.Lease) // a replica that has moved away gets no entries
		defer cancel()
		err = group.WaitApplied(waitCtx, pos)
	}

	return ledger, err
}

// listLedger reads a page from a replica, which keeps applying entries meanwhile.
func (s *Admin) listLedger(ctx context.Context, p *keyPage) error {
	ledger, err := s.upToDateLedger(ctx, p.Ledger)
	if err != nil {
		return err
	}

	r := commit.OfKind(p.Kind)
	r.From = max(string(p.From), string(p.Prefix))
	r.Sorted = true

	return ledger.Scan(r, func(w commit.Write) bool {
		if isListed(p.List, w) {
			p.add(w.Key.Grain.Key())
		}
		return !p.full && strings.HasPrefix(w.Key.Grain.Key(), string(p.Prefix))
	})
}

// isListed reports whether a record of the ledger belongs in a list.
func isListed(l records.List, w commit.Write) bool {
	// An empty record is a zero value in a txn.State, and no value in other states.
	hasValue := len(w.Value) > 0 || slices.Contains(l.Transactional, w.Key.State)

	return hasValue && !records.IsInternalToSaga(l.Kind, w.Key.State)
}

func (s *Admin) listProviders(ctx context.Context, p *keyPage) error {
	all, err := s.providers(ctx, p.Kind)
	if err != nil {
		return err
	}

	for _, provider := range all {
		lister, ok := provider.(state.Lister)
		if !ok {
			return permanentError{fmt.Errorf("the provider of %s cannot list its states, because it is not a state.Lister. Get a grain by its key", p.Kind)}
		}

		for e, err := range lister.List(ctx, p.Kind) {
			if err != nil {
				return err
			}

			if e.Grain.Kind() == p.Kind {
				p.add(e.Grain.Key())
			}
		}
	}

	return nil
}

func (s *Admin) loadVariable(ctx context.Context, id wire.ID) (reply records.Reply, err error) {
	err = s.Hosts.Engine.Read(atMajority(ctx), id, func(o wire.Object) { reply.Values = [][]byte{o.State()} })
	if err == nil {
		err = s.Hosts.Leaders.CatchUp(ctx) // the replicas may have learned of a deletion first
	}

	reply.Deleted = s.Ledgers.Ledger.IsDeleted(id)
	return reply, err
}

// maxLoadedRecords bounds the number of records that one request may load.
const maxLoadedRecords = 2048

func (s *Admin) load(ctx context.Context, l records.Load) (values [][]byte, err error) {
	id := wire.NewID(l.Kind, string(l.Key))
	if len(l.Numbers) > maxLoadedRecords {
		return nil, permanentError{fmt.Errorf("a request may load %d records", maxLoadedRecords)}
	}

	var external []state.Provider
	if l.Durable {
		external, err = s.providers(ctx, l.Kind)
		if err != nil {
			return nil, err
		}
	}

	values = make([][]byte, len(l.Numbers))
	for i := 0; i < len(values) && err == nil; i++ {
		key := commit.StateKey{Grain: id, State: l.Numbers[i]}
		ledger := 0

		// A txn.State is in the ledger of its grain's slot. Durable states and reminders are there only if view.Ledgers.Whole is
		// set, and else in ledger 0.
		if s.Ledgers.Layout.Whole && commit.OfApplication(key.State) || !l.Durable && key.State < wire.ReminderState {
			ledger = s.Ledgers.Layout.OfSlot(view.SlotIn(id, l.Group))
		}

		if len(external) > 0 {
			values[i], err = s.loadFromProvider(ctx, key)
		} else {
			values[i], err = s.loadAtLeader(ctx, ledger, key)
		}
	}

	return values, err
}

// loadAtLeader reads a state from the leader of a ledger. It takes no turn, so it also works for a grain that hangs.
func (s *Admin) loadAtLeader(ctx context.Context, ledger int, key commit.StateKey) ([]byte, error) {
	reply, err := s.Hosts.Leaders.Link.Do(ctx, &link.LeaderRequest{Op: link.OpLoad, Ledger: ledger, Key: key})
	if err != nil || reply.Version.IsZero() {
		return nil, err
	}
	return append([]byte{}, reply.Value...), nil
}

// loadFromProvider reads a state from an external provider. A load there fences the earlier owner of the state, so it must not
// run concurrently with the grain. Rewrite takes a turn of the grain, and saves nothing because the function returns nil.
func (s *Admin) loadFromProvider(ctx context.Context, key commit.StateKey) (stored []byte, err error) {
	err = cmp.Or(s.checkHolder(key.Grain), ctx.Err())
	if err == nil {
		err = s.Hosts.Grains.Rewrite(ctx, key.Grain, state.Field{Number: key.State}, func(value []byte) ([]byte, error) {
			stored = txnhost.Holding(value) // encodes the value as the ledger would store it
			return nil, nil
		})
	}

	return stored, err
}
