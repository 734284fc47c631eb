package host

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// After a change of the storage silos (see doc.go), each silo asks every store for the hashes of the variables of which the requester is a
// replica (catchup.go, level_collector.go). With opReplicaHashes, that takes one request per pair of silos, and the reply lists only the
// requester's variables.
//
// The request has the views and the ledger position, as for opAllHashes. Its items are the kinds: key is the name, and hash is the
// number of replicas in the requester's build. The reply lists the variables kind by kind in that order, and the first item of
// each kind has the kind's name as its digest. If there is another page, the next request omits the completed kinds, and sets
// resumed and key for the first remaining kind.
//
// A silo whose format (the numbered version of what it stores and sends) is below view.CausalFormat is asked with opAllHashes instead,
// which lists all variables of one kind.

// listHashes calls each with a silo's hashes of the variables of which this silo is a replica after a change. It may list other
// variables too.
func (cu *catchUp) listHashes(ctx context.Context, pc *placementChange, silo view.SiloID, each func(*wire.VariableKind, wire.ID, uint64)) error {
	// This silo may have omitted deltas of the ledger up to its position, from the time when it was not a replica.
	r := request{before: pc.from.Number, after: pc.to.Number, applied: cu.position.upTo.Load()}

	var kinds []item
	for _, name := range slices.Sorted(maps.Keys(cu.cfg.Kinds)) {
		if k, err := kindOf(cu.cfg.Kinds, name); err == nil {
			kinds = append(kinds, item{key: name, hash: uint64(k.Replicas)})
		}
	}

	found := func(kind string, i item) { each(cu.cfg.Kinds[kind].Variable(), wire.NewID(kind, i.key), i.hash) }

	member, _ := memberOf(cu.placement.Load().view, silo)
	if member.Format() >= view.CausalFormat {
		r.op = opReplicaHashes
		r.items = kinds
		return cu.listReplicaHashes(ctx, pc, silo, r, found)
	}

	r.op = opAllHashes
	for _, kind := range kinds {
		r.kind = kind.key
		err := cu.bulk.listPages(ctx, silo, r, func(i item) { found(kind.key, i) })

		undeclared := isErrorReply(err) && errors.Is(err, wire.ErrNoSuchKind) // then the silo has no such variables
		if err != nil && !undeclared {
			return err
		}
	}

	return nil
}

// listReplicaHashes sends an opReplicaHashes, page by page, and calls each with every item and its kind.
func (cu *catchUp) listReplicaHashes(ctx context.Context, pc *placementChange, silo view.SiloID, r request, each func(kind string, i item)) error {
	for more := len(r.items) > 0; more; {
		answer, err := cu.bulk.ask(ctx, silo, r.append(nil))
		if err == nil {
			r, err = readReplicaHashesPage(r, answer, each)
		}
		if err != nil {
			return fmt.Errorf("silo %s: %w", silo, err)
		}

		pc.noteSkippedViews(silo, answer.view)
		more = answer.more
	}

	return nil
}

// readReplicaHashesPage calls each with the items of a reply to r, and returns the request for the next page.
func readReplicaHashesPage(r request, answer reply, each func(kind string, i item)) (next request, _ error) {
	next = r
	advanced := false
	valid := true

	err := answer.items.each(func(i item) {
		if len(i.digest) > 0 && string(i.digest) != next.items[0].key {
			index := slices.IndexFunc(next.items, func(kind item) bool { return kind.key == string(i.digest) })
			valid = valid && index >= 0
			next.items = next.items[max(index, 0):]
			next.resumed = false
		}

		valid = valid && (!next.resumed || i.key > next.key)
		if !valid {
			return
		}

		each(next.items[0].key, i)
		next.key = i.key
		next.resumed = true
		advanced = true
	})
	if err != nil {
		return next, err
	}
	if !valid || answer.more && !advanced {
		return next, &wire.DecodeFailure{Err: errors.New("a page of hashes is out of order")}
	}

	return next, nil
}

// serveReplicaHashes answers opReplicaHashes. Like serveAllHashes, it also lists variables that this silo no longer holds.
func (cu *catchUp) serveReplicaHashes(ctx context.Context, from view.SiloID, r request) (reply, error) {
	err := cu.checkReached(ctx, r, func(p *placement) bool { return p.caughtUpBefore(r.before) })
	if err != nil {
		return reply{}, err
	}

	p := cu.placement.Load()
	storageSilos := p.history.storageSilosAt(r.after)

	answer := reply{view: p.consecutiveFrom}
	size := messageOverhead
	for n, kind := range r.items {
		shared := hashListing
		if storageSilos != nil { // otherwise the requester's variables are unknown here, and all variables are listed
			shared.include = func(id wire.ID) bool { return storageSilos.IsReplica(id, int(kind.hash), from) }
		}

		start := request{kind: kind.key}
		if n == 0 && r.resumed {
			start.key = r.key
			start.resumed = true
		}

		name := []byte(kind.key)
		for i := range shared.items(shared.find(cu.table, start, cu.cfg.Limit)) {
			i.digest = name
			name = nil

			size += i.size()
			if size > cu.cfg.Limit && len(answer.items) > 0 {
				answer.more = true
				return answer, nil
			}
			answer.items = answer.items.with(i)
		}
	}

	return answer, nil
}

// caughtUpBefore reports whether this silo has caught up with all changes of the storage silos that began before a view.
func (p *placement) caughtUpBefore(number uint64) bool {
	return !slices.ContainsFunc(p.placementChanges, func(pc *placementChange) bool { return pc.from.Number < number })
}

// storageSilosAt returns a view with the same storage silos as the view with the given number, or nil if the history of recent views
// (level_history.go) does not include it.
func (h *history) storageSilosAt(number uint64) *view.Table {
	for _, e := range h.epochs {
		if e.first <= number && number <= e.last.Number {
			return e.last
		}
	}

	return nil
}
