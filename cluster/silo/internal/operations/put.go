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
	blocks "github.com/martinelli-go/martinelli/txn/host"
)

// This file replaces stored states for an administrator (records.Put). Each value passes through the application's own codec
// first. A record has the tag of the value that the administrator has read. The request's rule (Rule.Judge) compares that
// with the stored value, so a put overwrites no later change unless the rule allows it. The outcomes Created and Replaced
// write. Unchanged (the value is stored already) and Kept (another value stays) do not. A txn.State is written like a block,
// on any silo. A grains.State is replaced on the silo that holds its grain. put_variable.go does the same for variables.

// putsAtOnce is how many records of a request are under way together. A database has few connections, which calls need too.
const putsAtOnce = 32

// notStored are the errors after which a write has not happened.
var notStored = []error{wire.ErrNotExecuted, wire.ErrAborted, wire.ErrFenced, blocks.ErrStale, state.ErrFenced, state.ErrChanged}

// putting is one request of an administrator to replace states.
type putting struct {
	*Admin
	records.Rule
	from actor.Peer
	// checkOnly says that the outcomes are only decided, and nothing is written.
	checkOnly bool
}

// target is a kind as this silo's own build has it.
type target struct {
	*records.Kind
	stores   []wire.Store
	variable *records.Hosted // in place of the others
	err      error           // why this silo takes no record of it
}

func (p putting) putAll(ctx context.Context, given []records.Record) ([]records.Done, error) {
	targets, entries := map[string]*target{}, map[[2]string][]int{} // the indexes of entries, by their variables
	var others []int
	for i, r := range given {
		if targets[r.Kind] == nil {
			targets[r.Kind] = p.targetOf(r.Kind)
		}

		if variable := [2]string{r.Kind, r.Key}; r.Is == records.IsEntry && targets[r.Kind].variable != nil {
			entries[variable] = append(entries[variable], i)
		} else {
			others = append(others, i)
		}
	}

	if len(others)+len(entries) > records.MostPuts || len(given) > records.MostEntries {
		return nil, refusal{fmt.Errorf("a request may put %d records, or %d entries", records.MostPuts, records.MostEntries)}
	}

	all := make([]records.Done, len(given))
	var running errgroup.Group
	running.SetLimit(putsAtOnce)

	for _, i := range others {
		running.Go(func() (err error) {
			all[i], err = p.put(ctx, targets[given[i].Kind], given[i])
			if err != nil {
				// decide sets these outcomes before the write.
				all[i] = failedPut(err, !p.checkOnly && (all[i].Outcome == records.Created || all[i].Outcome == records.Replaced))
			}

			return nil
		})
	}

	for variable, indexes := range entries {
		running.Go(func() error {
			p.putEntries(ctx, targets[variable[0]].variable, given, indexes, all)
			return nil
		})
	}

	return all, running.Wait()
}

// failedPut is the answer after an error. If the write was tried, the value may be stored, unless the error says it is not.
func failedPut(err error, tried bool) records.Done {
	done := failure(err)
	done.Unknown = tried && !slices.ContainsFunc(notStored, func(sure error) bool { return errors.Is(err, sure) })
	return done
}

func (s *Admin) targetOf(kind string) *target {
	if strings.HasPrefix(kind, seam.Prefix) {
		return &target{err: refusal{fmt.Errorf("%.100s has the records of files, which must fit their bytes: upload the file instead", kind)}}
	}
	if h := records.HostedAt(&s.Hosts.Engine, kind); h != nil {
		return &target{variable: h}
	}

	own, err := s.hosts(kind)
	if err != nil {
		return &target{err: err}
	}

	described, ok := schema.Of(s.Hosts.Kinds[kind])
	if !own || !ok || described.Is != wire.IsGrain {
		return &target{err: refusal{fmt.Errorf("no silo hosts grains of the kind %.100s with a schema, and this one has no such variable: "+
			"start one, or finish the upgrade", kind)}}
	}

	return &target{Kind: records.NewKind(described), stores: s.Hosts.Kinds[kind].Grain().Stores()}
}

func (p putting) put(ctx context.Context, to *target, r records.Record) (done records.Done, err error) {
	if to.err != nil {
		return done, to.err
	}
	if to.variable != nil {
		return p.putVariable(ctx, to.variable, r)
	}

	id := wire.NewID(r.Kind, r.Key)
	e, err := p.encode(ctx, to, id, r)
	if err != nil {
		return done, refusal{err}
	}

	// decide returns what to store in place of a value, or nil. It logs the order before that can take effect.
	decide := func(stored []byte, found bool) ([]byte, error) {
		done.Tag = records.Absent
		if found {
			done.Tag = records.TagOf(stored)
		}

		var wrong error
		done.Outcome, wrong = p.Judge(e, r.Tag, stored, found)
		if wrong != nil {
			return nil, refusal{wrong}
		}
		if p.checkOnly || done.Outcome == records.Unchanged || done.Outcome == records.Kept {
			return nil, nil
		}

		value, err := p.withExpiry(ctx, id, to.storeOf(e.Part), e.Value, stored, found)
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
	} else if p.checkOnly && p.isUnplaced(id) { // Replace would record a slot, which the grain's first call is to choose
		_, err = decide(nil, false)
	} else {
		err = p.holds(id)
		if err == nil {
			err = p.Hosts.Grains.Replace(ctx, id, state.Field{Number: e.Part.Number, Name: e.Part.Name}, decide)
		}
	}

	return done, err
}

// isUnplaced says whether a grain has yet to choose its slot. It then has no state, except one from before //grain:place.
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

// withExpiry returns a value as it is to be stored. If its field expires, a new state gets the whole time of the field, and
// a replaced one keeps the time that it has left. A grains.State has its end appended to the value.
func (p putting) withExpiry(ctx context.Context, id wire.ID, s wire.Store, value, stored []byte, found bool) (_ []byte, err error) {
	_, end := wire.CutExpiry(stored)
	if !found && s.Expires > 0 {
		end = time.Now().Add(s.Expires)
		err = p.Hosts.Grains.SetExpiry(ctx, id, s, end, true)
	}

	if s.Durable() {
		value = wire.AppendExpiry(slices.Clip(value), end)
	}

	return value, err
}

// encode passes a value through the application's own codec. So the value is stored as this build would store it: in the
// present version, and with what older builds need if its migration has a way back.
func (p putting) encode(ctx context.Context, to *target, id wire.ID, r records.Record) (e records.Encoded, err error) {
	if err := grainhost.CheckKey(id, p.Hosts.Grains.MaxKey); err != nil {
		return e, err
	}

	e, err = to.Encode(r)
	if err != nil {
		return e, err
	}

	store := to.storeOf(e.Part)
	given := e.Value
	version := e.Part.Version()
	converted, err := p.Backfill.Migrate(ctx, func() ([]byte, error) { return store.Convert(given, version) })
	e.Value = append([]byte{}, converted...)

	return e, err
}

// putTransactional writes like a block. So a block that has read the old value fails, and its grain loads the new one.
func (p putting) putTransactional(ctx context.Context, key commit.StateKey, decide func([]byte, bool) ([]byte, error)) error {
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
		if !errors.Is(err, blocks.ErrStale) || ctx.Err() != nil {
			return err
		}
	}
}
