package host

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// Earlier releases drop the fields of an element that their build lacks. The hash of a set covers only its dots, so a
// replica that has lost fields looks equal to the others. An audit compares checksums of the whole states instead. After its
// start, a silo audits once with each other silo, on the auditor's goroutine. opAudit finds the variables whose checksums
// differ. opAuditOne rules out writes that are merely under way. Then both silos send their whole state to all that share
// the variable (opMend), and the join keeps the fuller bytes.

const (
	// auditEvery is how often a silo looks for audits that are due.
	auditEvery = time.Second
	// auditRest is how many times as long as it has worked an audit pauses.
	auditRest = 4
)

// Summary is the hash and the checksum of one state. The zero Summary stands for none.
type Summary struct{ Hash, Checksum uint64 }

// auditor runs the audits of this silo, and answers those of others.
type auditor struct {
	cfg       *Config
	placement *placementPointer
	table     *table
	bulk      *Client
	exchange  *exchange
}

// run runs the audits that are due, until ctx ends.
func (a *auditor) run(ctx context.Context) {
	var kinds []string
	for _, name := range slices.Sorted(maps.Keys(a.cfg.Kinds)) {
		if k := a.cfg.Kinds[name].Variable(); k != nil && wire.NeedsChecksum(k.Lattice) {
			kinds = append(kinds, name)
		}
	}
	var due map[view.SiloID]bool // the members of the first view that are not audited yet
	for len(kinds) > 0 && backoff.Sleep(ctx, auditEvery) {
		a.cfg.Views.Lull.Await(ctx.Done())
		v := a.placement.Load().view
		if v == nil {
			continue
		}
		if due == nil {
			due = map[view.SiloID]bool{}
			for _, m := range v.Members {
				due[m.ID] = true
			}
			delete(due, a.cfg.Self)
		}
		maps.DeleteFunc(due, func(id view.SiloID, _ bool) bool {
			m, member := memberOf(v, id)
			return !member || m.Alive() && a.auditAll(ctx, id, kinds)
		})
		if len(due) == 0 {
			return
		}
	}
}

// auditAll audits the given kinds with one silo. It returns false if that has to be tried again later.
func (a *auditor) auditAll(ctx context.Context, silo view.SiloID, kinds []string) bool {
	// An opAudit without variables only tests whether the silo answers.
	if _, err := a.bulk.ask(ctx, silo, request{op: opAudit}.append(nil)); err != nil { // it is not up yet
		return false
	}
	for _, kind := range kinds {
		if err := a.audit(ctx, silo, kind); err != nil && !errors.Is(err, wire.ErrNoSuchKind) {
			a.cfg.Logger.Debug("variable: comparing checksums", "with", string(silo), "kind", kind, "error", err)
			// Try again later, unless the silo has refused for good. Then the audit goes on with the next kind.
			if !answered(err) || notExecuted(err) {
				backoff.Sleep(ctx, 10*auditEvery)
				return false
			}
		}
	}
	return true
}

// audit compares the variables of a kind with another silo's.
func (a *auditor) audit(ctx context.Context, silo view.SiloID, kind string) error {
	// l lists the written variables that both silos hold, page by page. r.key is the last key of the page before.
	k, l := a.cfg.Kinds[kind].Variable(), hashesOf
	l.keeps = func(id wire.ID) bool {
		at := a.placement.Load()
		return at.holds(k, id) && at.sharing(silo, k, id)
	}
	for r, more := (request{kind: kind}), true; more; r.resumed = true {
		var all []item
		page := l.page(a.table, r, a.cfg.Limit)
		if err := page.items.each(func(i item) { all, r.key = append(all, i), i.key }); err != nil {
			return err
		}
		for some := range slices.Chunk(all, askedAtOnce) {
			began := time.Now()
			if err := a.auditSome(ctx, silo, kind, some); err != nil {
				return err
			}
			if !backoff.Sleep(ctx, auditRest*time.Since(began)) {
				return ctx.Err()
			}
		}
		more = page.more
	}
	return a.table.err()
}

// auditSome sends a silo the checksums of some variables, and audits those that differ there.
func (a *auditor) auditSome(ctx context.Context, silo view.SiloID, kind string, some []item) error {
	for i := range some {
		some[i].digest = a.checksum(wire.NewID(kind, some[i].key))
	}
	answer, err := a.bulk.ask(ctx, silo, request{op: opAudit, kind: kind, items: some}.append(nil))
	if err != nil {
		return err
	}
	unreadable := answer.items.each(func(i item) {
		if v := a.table.peek(wire.NewID(kind, i.key)); v != nil && err == nil {
			err = a.auditOne(ctx, silo, v)
		}
	})
	return firstOf(err, unreadable)
}

func (a *auditor) checksum(id wire.ID) []byte {
	v := a.table.peek(id)
	if v == nil {
		return nil
	}
	return binary.LittleEndian.AppendUint64(nil, wire.Checksum(v.State()))
}

// auditOne repairs a variable if it differs by more than writes that are under way. It copies the state, gives the other
// silo what that lacks, and joins into the copy what the copy lacks. Both then have the same writes, so their checksums must
// be equal.
func (a *auditor) auditOne(ctx context.Context, silo view.SiloID, v *variable) error {
	copied := v.lattice.New()
	if _, err := copied.Join(v.State()); err != nil {
		return err
	}
	if err := a.exchange.give(ctx, silo, v); err != nil {
		return err
	}
	r := request{op: opAuditOne, kind: v.id.Kind(), key: v.id.Key(), body: copied.Digest()}
	answer, err := a.bulk.ask(ctx, silo, r.append(nil))
	if err == nil && len(answer.body) > 0 {
		_, err = copied.Join(answer.body)
	}
	if err != nil || answer.summary.Checksum == wire.Checksum(copied.State()) {
		return err
	}
	a.cfg.Logger.Info("variable: replicas have other bytes of the same writes, and exchange their states", "variable", v.id.String(), "with", string(silo))
	r.op, r.body = opMend, nil
	if _, err := a.bulk.ask(ctx, silo, r.append(nil)); err != nil {
		return err
	}
	return a.sendState(ctx, v.id)
}

// sendState sends the whole state of a variable to all silos that share it and are up.
func (a *auditor) sendState(ctx context.Context, id wire.ID) (err error) {
	at, k := a.placement.Load(), a.cfg.Kinds[id.Kind()].Variable()
	v := a.table.peek(id)
	if v == nil || at.view == nil {
		return a.table.err()
	}
	for _, m := range at.view.Members {
		if m.ID == a.cfg.Self || !m.Alive() || !at.sharing(m.ID, k, id) {
			continue
		}
		// With a nil digest, giveSince sends the whole state. errPermanent marks failures that another try would repeat.
		if failed := a.exchange.giveSince(ctx, m.ID, v, nil); !errors.Is(failed, errPermanent) {
			err = firstOf(err, failed)
		}
	}
	return err
}

// serve answers another silo's audit. For opAudit it lists the variables whose checksums differ here. For opAuditOne it
// returns what a digest lacks, and the summary of the same state. For opMend it sends its state to the other silos.
func (a *auditor) serve(ctx context.Context, r request) (answer reply, err error) {
	if r.op == opAudit && len(r.items) == 0 {
		return reply{}, nil
	}
	if _, err := kindOf(a.cfg.Kinds, r.kind); err != nil {
		return reply{}, fmt.Errorf("silo %s: %w", a.cfg.Self, err)
	}
	for _, i := range r.items {
		if sum := a.checksum(wire.NewID(r.kind, i.key)); sum != nil && !slices.Equal(sum, i.digest) {
			answer.items = answer.items.with(item{key: i.key})
		}
	}
	id := wire.NewID(r.kind, r.key)
	if r.op == opMend {
		return reply{}, a.sendState(ctx, id)
	}
	if r.op != opAuditOne {
		return answer, nil
	}
	if v := a.table.peek(id); v != nil {
		v.use(func(o wire.Object) {
			answer.body, err = o.Since(r.body)
			answer.summary = summaryOf(o)
		})
	}
	if len(answer.body) > a.cfg.RepairLimit-overhead {
		return reply{}, fmt.Errorf("variable %v: the silo that asks has not caught up: %w", id, wire.ErrNotExecuted)
	}
	return answer, err
}

func summaryOf(o wire.Object) Summary { return Summary{o.Hash(), wire.Checksum(o.State())} }
