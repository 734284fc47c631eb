package view

import (
	"maps"
	"slices"
	"time"
)

// The Keeper is the state machine of one incarnation of a silo. The host steps it under one lock. On each Tick it asks the
// leader for what is still missing: to join, to renew, to become active, to release slots or to leave. From each Applied it
// learns its lease and its slots, and seals those that have another target. After each Step, publish makes the Standing that
// calls are checked against.

// Input is what the machines of this package take: [Keeper], [Lead] and [Detector]. Each says in its
// comment which of them it takes; it ignores the others.
type Input interface{ input() }

// Effect is what a machine asks of its host.
type Effect interface{ effect() }

type (
	// Tick is the passing of time. Hosts send one every 50 ms.
	Tick struct{}
	// Heard says that another silo, in a probe for example, spoke of a view of that number. A client's
	// word does not do: one that lied would stop the silo.
	Heard struct{ Number uint64 }
	// Started says that the silo is ready to serve.
	Started struct{}
	// Stop says that the silo is to leave: give everything away first.
	Stop struct{}
	// Drained says that rows of a Seal have no turn left, that what was queued is answered and state is
	// saved or handed over. They are the rows as the Seal had them.
	Drained struct{ Rows []Row }
)

func (Tick) input()    {}
func (Applied) input() {}
func (Heard) input()   {}
func (Started) input() {}
func (Stop) input()    {}
func (Drained) input() {}

type (
	// Ask is a command for the leader of the log, who is given it as an Asked. It may be lost; what has
	// not come about is asked for again.
	Ask struct{ Command Command }
	// Gained says that the silo holds these rows from now on, under their tokens.
	Gained struct{ Rows []Row }
	// Seal says that these rows are to move to their targets. No turn starts any more; those that run
	// may finish. The host answers what is queued (try again), saves each grain's state or hands it to
	// the target, and then says Drained, for many rows or few at a time. A drained row comes in another
	// Seal if its target changes before its release is logged.
	Seal struct{ Rows []Row }
	// Serving says that the silo is active.
	Serving struct{}
	// Ended says that the incarnation is no member any more. If it was removed, the host drops all activations
	// and may join again as a new incarnation; otherwise the silo has left.
	Ended struct{ Removed bool }
)

func (Ask) effect()     {}
func (Gained) effect()  {}
func (Seal) effect()    {}
func (Serving) effect() {}
func (Ended) effect()   {}

// KeeperConfig says which silo a Keeper is the machine of.
type KeeperConfig struct {
	// Member is the silo as it joins: a new incarnation, with its address, kinds, labels and
	// versions. See NewJoin for what is refused.
	Member Member
	Times  Times
	// Deprecated: UsualLease is ignored. Every leader waits for the lease that a member shows.
	UsualLease time.Duration
	// Deprecated: Format is ignored. It only decided when UsualLease applied.
	Format func(*Table) int
	// MaxSealed bounds the slots that are sealed at one time. More empties a silo in fewer rounds, and
	// makes more grains wait for one that is slow to finish. Default 256.
	MaxSealed int
	// WindsDown makes the keeper ask for a WindDown before it seals a slot that moves. Slots that had to wait for
	// background work are then sealed even beyond MaxSealed.
	WindsDown bool
}

// Keeper is a silo's side of the membership log: it joins, renews the lease, and takes and gives slots. It
// takes Tick, Applied, Heard, Started, Stop, Stay, WoundDown and Drained, and returns Ask, Gained, WindDown, Seal, Serving and Ended.
//
// A slot moves in three steps: the holder seals it, releases it when it is drained, and its target
// serves it from the view on in which the release was logged. Once sealed under a token, a slot is not
// served under that token again: its release may be in the log already. The release names the target to which the host
// has handed the slot's contents, so it has no effect if the slot has another target by then.
type Keeper struct {
	cfg   KeeperConfig
	join  Join
	lease *Lease
	hooks hooks

	table     *Table
	member    Member // zero before the incarnation is a member, and after; so seat 0 means no member
	ended     bool
	heard     uint64 // the newest view that another silo has named
	started   bool
	stopping  bool
	staying   bool          // it does not ask for Left yet
	asked     time.Duration // last Join, Ready, Leave or Left
	asking    Command       // what was asked for then; nil: nothing is outstanding
	sealed    map[Place]*sealing
	raised    raised // the former tokens of slots whose token a merge has raised (raised.go)
	unscanned bool   // the table may have rows to seal
	standing  *Standing

	windingDown map[Place]uint64 // the slots that wait for their seal, with their tokens (winddown.go)
	awaitsHost  bool             // the host has not answered the last WindDown yet
}

// sealing is a slot on its way out.
type sealing struct {
	row     Row
	drained bool
	asked   time.Duration // when its release was asked for last; negative: never
}

// NewKeeper returns the machine of an incarnation that is no member yet. Errors say what is wrong with cfg.Member.
func NewKeeper(cfg KeeperConfig) (*Keeper, error) {
	join, err := NewJoin(cfg.Member)
	if err != nil {
		return nil, err
	}

	if cfg.MaxSealed <= 0 {
		cfg.MaxSealed = 256
	}

	cfg.Times = cfg.Times.withDefaults()
	k := &Keeper{cfg: cfg, join: join, lease: NewLease(cfg.Times), table: NewRegistry().Table(), sealed: map[Place]*sealing{}, hooks: switched()}
	k.windingDown = map[Place]uint64{}
	k.publish(true)

	return k, nil
}

// Standing returns what the silo may serve after the last Step. It is another one only where something
// changed.
func (k *Keeper) Standing() *Standing { return k.standing }

// Step implements machine.Machine.
func (k *Keeper) Step(now time.Duration, in Input, out []Effect) []Effect {
	if k.ended {
		return out
	}

	resealed := false
	switch in := in.(type) {
	case Applied:
		before := k.table
		out, resealed = k.applied(now, in, out)
		if k.table != before {
			out = k.sealRedirected(out)
		}
	case Heard:
		k.heard = max(k.heard, in.Number)
	case Started:
		k.started = true
	case Stop:
		k.stopping = true
	case Stay:
		if _, isEnding := k.asking.(Left); !isEnding { // a Left that is on its way cannot be taken back
			k.staying = in.Staying
		}
	case WoundDown:
		out, resealed = k.woundDown(in.Rows, out)
	case Drained:
		for _, r := range in.Rows {
			if s := k.sealed[r.Place]; s != nil && s.row.Token == r.Token && s.row.Target == r.Target {
				s.drained = true
			}
		}

		out = k.sealRedirected(out)
	case Tick:
		out = k.tick(now, out)
	}

	if !k.ended {
		var more bool
		out, more = k.seal(out)
		resealed = resealed || more
	}

	k.publish(resealed)
	return out
}

// applied takes the renewals and the view of one entry. resealed says that the set of sealed slots has changed.
func (k *Keeper) applied(now time.Duration, a Applied, out []Effect) (_ []Effect, resealed bool) {
	for _, r := range a.Renewed {
		if r.Run == k.join.Member.Run {
			k.lease.Granted(now, r.Mark)
		}
	}

	if a.Table == nil || a.Table.Number <= k.table.Number {
		return out, false
	}

	old := k.table
	k.table, k.raised = a.Table, k.raised.after(old, a.Table)
	m, is := a.Table.Has(k.join.Member.Run)
	if !is {
		// This incarnation has ended if it was a member, or if the view shows it dead or has a later one. Otherwise its Join
		// is still to come.
		if m, known := a.Table.Member(k.join.Member.ID); k.member.seat != 0 || known && m.Incarnation >= k.join.Member.Incarnation {
			return k.end(old, out), true
		}
		return out, false
	}

	was := k.member.State
	k.member = m
	k.unscanned = true

	if m.State == Active && was != Active {
		out = append(out, Serving{})
	}

	out, resealed = k.updateWindingDown(old, out)

	// Forget the sealed slots that are no longer held under their token, or whose pool has another id. If one of them still
	// has to move, it is sealed anew.
	for place, s := range k.sealed {
		if r, ok := k.table.Row(place); !ok || r.Holder != m.Run || r.Token != s.row.Token {
			delete(k.sealed, place)
			resealed = true
		}
	}

	if gained := k.gained(old); len(gained) > 0 {
		out = append(out, Gained{gained})
	}

	if rows := k.sealRaised(); len(rows) > 0 {
		return append(out, Seal{rows}), true
	}

	return out, resealed
}

// sealRaised seals all rows of this silo whose tokens a merge of pools has raised. MaxSealed does not apply: no activation
// may begin under the raised token while others still run under the former one. The release gives the slot back to this
// silo, under a new token.
func (k *Keeper) sealRaised() (rows []Row) {
	for _, kind := range slices.Sorted(maps.Keys(k.raised)) {
		p := k.table.kinds[kind]
		for slot, former := range k.raised[kind] {
			if former != 0 && p.rows[slot].holder == k.member.seat && k.sealed[Place{p.id, slot}] == nil {
				rows = append(rows, k.sealRow(p, slot))
			}
		}
	}

	return rows
}

// sealRedirected repeats the Seal of the drained slots whose targets have changed, so that the host hands their contents to the
// new targets.
func (k *Keeper) sealRedirected(out []Effect) []Effect {
	var rows []Row
	for place, s := range k.sealed {
		if row, _ := k.table.Row(place); s.drained && row.Target != s.row.Target {
			*s = sealing{row: row, asked: -1}
			rows = append(rows, row)
		}
	}
	if len(rows) == 0 {
		return out
	}

	slices.SortFunc(rows, func(a, b Row) int { return a.Place.compare(b.Place) })

	return append(out, Seal{rows})
}

func (k *Keeper) sealRow(p *pool, slot int) Row {
	row := k.table.row(p, slot)
	k.sealed[row.Place] = &sealing{row: row, asked: -1}
	delete(k.windingDown, row.Place)
	return row
}

// end ends the incarnation, old being the last view that had it as a member, if one had.
func (k *Keeper) end(old *Table, out []Effect) []Effect {
	held, _ := old.Held(k.join.Member.Run)

	// Only a leaving member without slots, which no longer stays, has ended by its own wish.
	out = append(out, Ended{Removed: k.member.State != Leaving || held > 0 || k.staying})
	k.ended = true
	k.member = Member{}
	k.lease.End()
	clear(k.sealed)
	clear(k.windingDown)

	return out
}

// gained lists the rows that the newest view gives this silo and old did not.
func (k *Keeper) gained(old *Table) (rows []Row) {
	for _, p := range k.table.pools {
		was := old.kinds[p.kinds[0]] // not by its id: the pool may be a part of one, or made of several
		if was != nil && was.rows == p.rows {
			continue
		}

		for slot := range p.rows {
			r := &p.rows[slot]
			if r.holder == k.member.seat && (was == nil || was.rows[slot].holder != r.holder || was.rows[slot].token != r.token) {
				if rows == nil && (was == nil || was.rows[slot].target == 0) { // the first share: rows are large, and growing copies them
					rows = make([]Row, 0, len(k.table.pools)*(Slots/len(k.table.Members)+1))
				}
				rows = append(rows, k.table.row(p, slot))
			}
		}
	}

	return rows
}

// seal begins to move what is to move, up to the bound.
func (k *Keeper) seal(out []Effect) (_ []Effect, sealed bool) {
	if k.member.seat == 0 || !k.unscanned || k.awaitsHost || len(k.sealed) >= k.cfg.MaxSealed {
		return out, false
	}

	var rows []Row
	for _, p := range k.table.pools {
		for slot := range p.rows {
			r := &p.rows[slot]
			// A slot without a target stays open, unless this silo leaves.
			if r.holder != k.member.seat || r.target == r.holder || r.target == 0 && k.member.State != Leaving {
				continue
			}
			if place := (Place{p.id, slot}); k.sealed[place] != nil || k.windingDown[place] != 0 {
				continue
			}

			rows = append(rows, k.table.row(p, slot))
			if len(k.sealed)+len(rows) >= k.cfg.MaxSealed {
				return append(out, k.beginMove(rows)), true
			}
		}
	}

	k.unscanned = false
	if len(rows) == 0 {
		return out, false
	}

	return append(out, k.beginMove(rows)), true
}

// tick asks for what is due: a renewal, the next step of the incarnation's life, and releases. A new step is asked for at
// once, and repeated after Times.Retry. The Join after a crash is repeated at each tick (urgent).
func (k *Keeper) tick(now time.Duration, out []Effect) []Effect {
	if k.member.seat != 0 {
		if mark, due := k.lease.Due(now); due {
			out = append(out, Ask{Renew{[]Renewal{{k.member.Run, mark}}}})
		}
	}

	if c := k.next(now); c == nil {
		k.asking = nil
	} else if k.asking == nil || k.asking.tag() != c.tag() || now-k.asked >= k.cfg.Times.Retry || k.urgent() {
		k.asking = c
		k.asked = now
		out = append(out, Ask{c})
	}

	return k.release(now, out)
}

// next is what the silo has to ask for next, if anything.
func (k *Keeper) next(now time.Duration) Command {
	run := k.join.Member.Run
	switch {
	case k.member.seat == 0 && !k.stopping:
		return k.join
	case k.member.seat == 0:
		return nil
	case k.stopping && k.member.State != Leaving:
		return Leave{run}
	case k.member.State == Leaving:
		if held, _ := k.table.Held(run); held == 0 && !k.staying {
			return Left{run}
		}
	case k.member.State == Joining && k.started && k.lease.Valid(now):
		return Ready{run} // it is given slots at once, and can serve them then
	}

	return nil
}

// release asks for the release of what is drained, in one command for each pool.
func (k *Keeper) release(now time.Duration, out []Effect) []Effect {
	var command *Release
	for _, place := range slices.SortedFunc(maps.Keys(k.sealed), Place.compare) {
		s := k.sealed[place]
		if !s.drained || s.asked >= 0 && now-s.asked < k.cfg.Times.Retry {
			continue
		}

		s.asked = now
		if command == nil || command.Pool != place.Pool {
			if command != nil {
				out = append(out, Ask{*command})
			}
			command = &Release{Run: k.member.Run, Pool: place.Pool}
		}

		command.Held = append(command.Held, Held{place.Slot, s.row.Token})
		command.targets = append(command.targets, k.table.pool(place.Pool).rows[place.Slot].target) // that of s.row, since it is drained
	}

	if command != nil {
		out = append(out, Ask{*command})
	}

	return out
}

// publish makes a new Standing if the one before does not hold any more. resealed says that k.sealed or k.windingDown has
// changed. Otherwise the new Standing shares the maps of the old one.
func (k *Keeper) publish(resealed bool) {
	s := k.standing
	if s != nil && !resealed && s.table == k.table && s.until == k.lease.until && s.heard == k.heard && s.seat == k.member.seat {
		return
	}

	next := &Standing{self: k.join.Member.Run, seat: k.member.seat, table: k.table, raised: k.raised, until: k.lease.until, heard: k.heard, hooks: k.hooks}
	if s != nil && !resealed {
		next.sealed = s.sealed
		next.windingDown = s.windingDown
	} else {
		next.windingDown = maps.Clone(k.windingDown)
		next.sealed = make(map[Place]uint64, len(k.sealed))
		for place, sealing := range k.sealed {
			next.sealed[place] = sealing.row.Token
		}
	}

	k.standing = next
}
