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

// Silos of earlier releases drop the fields of an element that their build does not know. The hash of a set covers only its dots,
// so a replica that has lost fields appears equal to the others. An audit therefore compares checksums of the whole states. After
// it starts, a silo runs one audit with every other silo, on the auditor's goroutine. opAudit finds the variables whose checksums
// differ. opAuditOne rules out differences that are caused by writes in flight. Then both silos send their whole state to all
// silos that share the variable (opRepair), and the join keeps the more complete encoding.

const (
	// auditInterval is how often a silo checks for pending audits.
	auditInterval = time.Second
	// auditSleepFactor throttles an audit: after each step, it sleeps this many times as long as the step took.
	auditSleepFactor = 4
)

// Summary is the hash and the checksum of one state. The zero Summary means that there is no state.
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

	var due map[view.SiloID]bool // the members of the first view that have not been audited yet
	for len(kinds) > 0 && backoff.Sleep(ctx, auditInterval) {
		// Pause while a test skips idle time.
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

// auditAll audits the given kinds with one silo. It returns false if the audit must be retried later.
func (a *auditor) auditAll(ctx context.Context, silo view.SiloID, kinds []string) bool {
	// An opAudit without variables only tests whether the silo answers.
	if _, err := a.bulk.ask(ctx, silo, request{op: opAudit}.append(nil)); err != nil { // it is not up yet
		return false
	}

	for _, kind := range kinds {
		if err := a.audit(ctx, silo, kind); err != nil && !errors.Is(err, wire.ErrNoSuchKind) {
			a.cfg.Logger.Debug("variable: comparing checksums", "with", string(silo), "kind", kind, "error", err)

			// Retry later, unless the silo has refused permanently. In that case the audit continues with the next kind.
			if !isErrorReply(err) || notExecuted(err) {
				backoff.Sleep(ctx, 10*auditInterval)
				return false
			}
		}
	}

	return true
}

// audit compares the checksums of the variables of one kind with those at another silo.
func (a *auditor) audit(ctx context.Context, silo view.SiloID, kind string) error {
	// l lists, page by page, the written variables that both silos hold. r.key is the last key of the previous page.
	k := a.cfg.Kinds[kind].Variable()
	l := hashListing
	l.include = func(id wire.ID) bool {
		placement := a.placement.Load()
		return placement.holds(k, id) && placement.isHeldBy(silo, k, id)
	}

	for r, more := (request{kind: kind}), true; more; r.resumed = true {
		var all []item
		page := l.page(a.table, r, a.cfg.Limit)
		if err := page.items.each(func(i item) {
			all = append(all, i)
			r.key = i.key
		}); err != nil {
			return err
		}

		for batch := range slices.Chunk(all, maxPerRequest) {
			start := time.Now()
			if err := a.auditBatch(ctx, silo, kind, batch); err != nil {
				return err
			}
			if !backoff.Sleep(ctx, auditSleepFactor*time.Since(start)) {
				return ctx.Err()
			}
		}

		more = page.more
	}

	return a.table.err()
}

// auditBatch sends a silo the checksums of a batch of variables, and audits those whose checksums differ there.
func (a *auditor) auditBatch(ctx context.Context, silo view.SiloID, kind string, batch []item) error {
	for i := range batch {
		batch[i].digest = a.checksum(wire.NewID(kind, batch[i].key))
	}

	answer, err := a.bulk.ask(ctx, silo, request{op: opAudit, kind: kind, items: batch}.append(nil))
	if err != nil {
		return err
	}

	decodeErr := answer.items.each(func(i item) {
		if v := a.table.peek(wire.NewID(kind, i.key)); v != nil && err == nil {
			err = a.auditOne(ctx, silo, v)
		}
	})

	return firstError(err, decodeErr)
}

func (a *auditor) checksum(id wire.ID) []byte {
	v := a.table.peek(id)
	if v == nil {
		return nil
	}
	return binary.LittleEndian.AppendUint64(nil, wire.Checksum(v.State()))
}

// auditOne repairs a variable if its difference is not explained by writes in flight. It copies the local state, sends the other
// silo the changes that it lacks, and joins the other silo's changes into the copy. The copy and the other silo then have the
// same writes, so their checksums must be equal.
func (a *auditor) auditOne(ctx context.Context, silo view.SiloID, v *variable) error {
	copied := v.lattice.New()
	if _, err := copied.Join(v.State()); err != nil {
		return err
	}
	if err := a.exchange.sendMissing(ctx, silo, v); err != nil {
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

	a.cfg.Logger.Info("variable: replicas have different bytes for the same writes, and are exchanging their states",
		"variable", v.id.String(), "with", string(silo))
	r.op = opRepair
	r.body = nil

	if _, err := a.bulk.ask(ctx, silo, r.append(nil)); err != nil {
		return err
	}

	return a.sendState(ctx, v.id)
}

// sendState sends the whole state of a variable to all silos that share it and are up.
func (a *auditor) sendState(ctx context.Context, id wire.ID) (err error) {
	placement := a.placement.Load()
	k := a.cfg.Kinds[id.Kind()].Variable()
	v := a.table.peek(id)
	if v == nil || placement.view == nil {
		return a.table.err()
	}

	for _, m := range placement.view.Members {
		if m.ID == a.cfg.Self || !m.Alive() || !placement.isHeldBy(m.ID, k, id) {
			continue
		}

		// With a nil digest, sendSince sends the whole state. errPermanent marks failures that a retry would not fix.
		if sendErr := a.exchange.sendSince(ctx, m.ID, v, nil); !errors.Is(sendErr, errPermanent) {
			err = firstError(err, sendErr)
		}
	}

	return err
}

// serve answers another silo's audit. For opAudit, it lists the variables whose local checksums differ. For opAuditOne, it
// returns the delta that a digest lacks, and the summary of the state from which that delta was computed. For opRepair, it sends
// its state to the other silos.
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
	if r.op == opRepair {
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

	if len(answer.body) > a.cfg.RepairLimit-messageOverhead {
		return reply{}, fmt.Errorf("variable %v: the silo that asks has not caught up: %w", id, wire.ErrNotExecuted)
	}

	return answer, err
}

func summaryOf(o wire.Object) Summary { return Summary{o.Hash(), wire.Checksum(o.State())} }
