package operations

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/martinelli-go/martinelli/actor"
	"github.com/martinelli-go/martinelli/cluster/internal/records"
	"github.com/martinelli-go/martinelli/cluster/internal/schema"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/sparse"
	"github.com/martinelli-go/martinelli/grains/files/seam"
	grainhost "github.com/martinelli-go/martinelli/grains/host"
	"github.com/martinelli-go/martinelli/grains/state"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
	txnhost "github.com/martinelli-go/martinelli/txn/host"
)

// This file replaces stored states for an administrator (records.Put). Each value passes through the application's own codec
// first. A record carries the tag (a hash, like an ETag) of the value that the administrator has read. The request's conflict
// policy (records.Rule, unrelated to authorization rules) compares that tag with the stored value in its method Judge, so a put
// overwrites no later change unless the policy allows it. The outcomes Created and Replaced write. Unchanged (the value is stored
// already) and Kept (another value stays) do not. A txn.State is written like a transaction, on any silo. A grains.State is
// replaced on the silo that holds its grain. put_variable.go does the same for variables.

// maxConcurrentPuts is how many records of a request are written concurrently. A database has few connections, and grain calls
// need them too.
const maxConcurrentPuts = 32

// notStoredErrors are the errors that guarantee that a write has not happened.
var notStoredErrors = []error{wire.ErrNotExecuted, wire.ErrAborted, wire.ErrFenced, txnhost.ErrStale, state.ErrFenced, state.ErrChanged}

// putRequest is one request of an administrator to replace states.
type putRequest struct {
	*Admin
	records.Rule
	from actor.Peer
	// checkOnly means that the outcomes are only decided, and nothing is written.
	checkOnly bool
}

// target is a kind as this silo's own build declares it.
type target struct {
	*records.Kind
	stores   []wire.Store
	variable *records.Hosted // set instead of the fields above, for a variable
	err      error           // why this silo accepts no record of the kind
}

func (p putRequest) putAll(ctx context.Context, input []records.Record) ([]records.Done, error) {
	targets, entries := map[string]*target{}, map[[2]string][]int{} // entries holds the indexes of the entry records, keyed by their variable
	var others []int
	for i, r := range input {
		if targets[r.Kind] == nil {
			targets[r.Kind] = p.targetOf(r.Kind)
		}

		if variable := [2]string{r.Kind, r.Key}; r.Is == records.IsEntry && targets[r.Kind].variable != nil {
			entries[variable] = append(entries[variable], i)
		} else {
			others = append(others, i)
		}
	}

	if len(others)+len(entries) > records.MostPuts || len(input) > records.MostEntries {
		return nil, permanentError{fmt.Errorf("a request may put %d records, or %d entries", records.MostPuts, records.MostEntries)}
	}

	results := make([]records.Done, len(input))
	var group errgroup.Group
	group.SetLimit(maxConcurrentPuts)

	for _, i := range others {
		group.Go(func() (err error) {
			results[i], err = p.put(ctx, targets[input[i].Kind], input[i])
			if err != nil {
				// The method put sets these outcomes before it writes.
				results[i] = failedPut(err, !p.checkOnly && (results[i].Outcome == records.Created || results[i].Outcome == records.Replaced))
			}

			return nil
		})
	}

	for variable, indexes := range entries {
		group.Go(func() error {
			p.putEntries(ctx, targets[variable[0]].variable, input, indexes, results)
			return nil
		})
	}

	return results, group.Wait()
}

// failedPut returns the result for an error. If the write was attempted, the value may have been stored, unless the error rules
// that out.
func failedPut(err error, attempted bool) records.Done {
	done := failure(err)
	done.Unknown = attempted && !slices.ContainsFunc(notStoredErrors, func(known error) bool { return errors.Is(err, known) })
	return done
}

func (s *Admin) targetOf(kind string) *target {
	if strings.HasPrefix(kind, seam.Prefix) {
		return &target{err: permanentError{fmt.Errorf("%.100s has the records of files, which must fit their bytes: upload the file instead", kind)}}
	}
	if h := records.HostedAt(&s.Hosts.Engine, kind); h != nil {
		return &target{variable: h}
	}

	isLocal, err := s.hostsKind(kind)
	if err != nil {
		return &target{err: err}
	}

	described, ok := schema.Of(s.Hosts.Kinds[kind])
	if !isLocal || !ok || described.Is != wire.IsGrain {
		return &target{err: permanentError{fmt.Errorf("no silo hosts grains of the kind %.100s with a schema, and this one has no such variable: "+
			"start one, or finish the upgrade", kind)}}
	}

	return &target{Kind: records.NewKind(described), stores: s.Hosts.Kinds[kind].Grain().Stores()}
}

func (p putRequest) put(ctx context.Context, dest *target, r records.Record) (done records.Done, err error) {
	if dest.err != nil {
		return done, dest.err
	}
	if dest.variable != nil {
		return p.putVariable(ctx, dest.variable, r)
	}

	id := wire.NewID(r.Kind, r.Key)
	e, err := p.encode(ctx, dest, id, r)
	if err != nil {
		return done, permanentError{err}
	}

	// decide returns the value to store in place of the stored one, or nil. It logs the request before the write can take effect.
	decide := func(stored []byte, found bool) ([]byte, error) {
		done.Tag = records.Absent
		if found {
			done.Tag = records.TagOf(stored)
		}

		var ruleErr error
		done.Outcome, ruleErr = p.Judge(e, r.Tag, stored, found)
		if ruleErr != nil {
			return nil, permanentError{ruleErr}
		}
		if p.checkOnly || done.Outcome == records.Unchanged || done.Outcome == records.Kept {
			return nil, nil
		}

		value, err := p.withExpiry(ctx, id, dest.storeOf(e.Part), e.Value, stored, found)
		if err != nil {
			done.Outcome = ""
			return nil, err
		}

		before := done.Tag
		done.Tag = records.TagOf(value)
		p.Self.Log.InfoContext(sparse.Always(ctx), "an administrator puts a state", "grain", id.String(), "state", e.Part.Name, "was", before, "tag", done.Tag,
			"from", p.from.Addr, "principal", p.from.Principal)

		return value, nil
	}

	if e.Part.Is == wire.IsTxnState {
		err = p.putTransactional(ctx, commit.StateKey{Grain: id, State: e.Part.Number}, decide)
	} else if p.checkOnly && p.isUnplaced(id) { // Replace would record a slot, which the grain's first call should choose
		_, err = decide(nil, false)
	} else {
		err = p.checkHolder(id)
		if err == nil {
			err = p.Hosts.Grains.Replace(ctx, id, state.Field{Number: e.Part.Number, Name: e.Part.Name}, decide)
		}
	}

	return done, err
}

// isUnplaced reports whether a grain has yet to choose its slot. It then has no state, except one that was saved before its type
// got //grain:place.
func (s *Admin) isUnplaced(id wire.ID) bool {
	if !s.Hosts.Kinds[id.Kind()].Grain().ChoosesSlot() {
		return false
	}
	_, placed := s.Hosts.Grains.Directory.Find(id)
	return !placed
}

func (t *target) storeOf(p *records.Part) wire.Store {
	return t.stores[slices.IndexFunc(t.stores, func(s wire.Store) bool { return s.Number == p.Number })]
}

// withExpiry returns a value in the form in which it is to be stored. If its field has a TTL, a new state gets the full TTL, and
// a replaced state keeps its remaining time. A grains.State has its expiry time appended to the value.
func (p putRequest) withExpiry(ctx context.Context, id wire.ID, s wire.Store, value, stored []byte, found bool) (_ []byte, err error) {
	_, expiry := wire.CutExpiry(stored)
	if !found && s.Expires > 0 {
		expiry = time.Now().Add(s.Expires)
		err = p.Hosts.Grains.SetExpiry(ctx, id, s, expiry, true)
	}

	if s.Durable() {
		value = wire.AppendExpiry(slices.Clip(value), expiry)
	}

	return value, err
}

// encode passes a value through the application's own codec. So the value is stored as this build would store it: in the current
// version, and with what older builds need if its migration is reversible.
func (p putRequest) encode(ctx context.Context, dest *target, id wire.ID, r records.Record) (e records.Encoded, err error) {
	if err := grainhost.CheckKey(id, p.Hosts.Grains.MaxKey); err != nil {
		return e, err
	}

	e, err = dest.Encode(r)
	if err != nil {
		return e, err
	}

	store := dest.storeOf(e.Part)
	newValue := e.Value
	version := e.Part.Version()
	converted, err := p.Backfill.Migrate(ctx, func() ([]byte, error) { return store.Convert(newValue, version) })
	e.Value = append([]byte{}, converted...)

	return e, err
}

// putTransactional writes a txn.State as a transaction would. So a transaction that has read the old value fails, and its grain
// loads the new value.
func (p putRequest) putTransactional(ctx context.Context, key commit.StateKey, decide func([]byte, bool) ([]byte, error)) error {
	for {
		version, stored, err := p.Hosts.Blocks.Load(ctx, key)
		if err != nil {
			return err
		}

		value, err := decide(stored, !version.IsZero())
		if value == nil {
			return err
		}

		_, err = p.Hosts.Blocks.Write(ctx, []commit.Read{{Key: key, Version: version}}, []commit.Write{{Key: key, Value: value}})
		if !errors.Is(err, txnhost.ErrStale) || ctx.Err() != nil {
			return err
		}
	}
}
