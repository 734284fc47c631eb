package view

import (
	"maps"
	"slices"
	"time"
)

// The Keeper is the state machine of one incarnation of a silo. The host steps it under one lock. On each Tick it sends the
// leader the requests that are due: to join, to renew the lease, to become active, to release slots or to leave. From each
// Applied it learns its lease and its slots, and seals the slots that have another target. After each Step, publish creates the
// Standing that calls are checked against.
//
// The host is the code that drives the Keeper and does its I/O. A pool is a set of kinds that the same members host. It has one
// row for each slot, and a Place identifies such a row. A row names the member that serves the slot now (its holder), the member
// that should (its target), and the holder's fencing token. To seal a slot is to stop starting turns in it.

// Input is an event for the state machines of this package: [Keeper], [Lead] and [Detector]. The comment of each machine lists
// the inputs that it handles. It ignores the others.
type Input interface{ input() }

// Effect is an action that a state machine asks its host to perform.
type Effect interface{ effect() }

type (
	// Tick signals that time has passed. Hosts send one every 50 ms.
	Tick struct{}
	// Heard reports that another silo mentioned the view with this number, in a probe for example. Numbers from clients must not
	// be used, because a client that lied could stop the silo from serving.
	Heard struct{ Number uint64 }
	// Started reports that the silo is ready to serve.
	Started struct{}
	// Stop tells the silo to leave the cluster, after it has handed everything over.
	Stop struct{}
	// Drained reports that rows of a Seal have no running turns left, that their queued calls have been answered, and that their
	// state has been saved or handed over. The rows must be exactly as they were in the Seal.
	Drained struct{ Rows []Row }
)

func (Tick) input()    {}
func (Applied) input() {}
func (Heard) input()   {}
func (Started) input() {}
func (Stop) input()    {}
func (Drained) input() {}

type (
	// Ask is a command to send to the leader of the log, which receives it as an Asked. It may be lost, so the Keeper repeats a
	// request that has not taken effect.
	Ask struct{ Command Command }
	// Gained reports that the silo holds these rows from now on, under their tokens.
	Gained struct{ Rows []Row }
	// Seal reports that these rows are to move to their targets. No new turn starts in them, but running turns may finish. The
	// host answers queued calls with a request to retry, saves each grain's state or hands it to the target, and then sends
	// Drained, for any number of rows at a time. A drained row appears in another Seal if its target changes before its release
	// is logged.
	Seal struct{ Rows []Row }
	// Serving reports that the silo is active.
	Serving struct{}
	// Ended reports that the incarnation is no longer a member. If it was removed, the host drops all activations and may join
	// again as a new incarnation. Otherwise the silo has left.
	Ended struct{ Removed bool }
)

func (Ask) effect()     {}
func (Gained) effect()  {}
func (Seal) effect()    {}
func (Serving) effect() {}
func (Ended) effect()   {}

// KeeperConfig configures the Keeper of one silo.
type KeeperConfig struct {
	// Member describes the joining silo: a new incarnation, with its address, kinds, labels and metadata entries. NewJoin
	// validates it.
	Member Member
	Times  Times
	// Deprecated: UsualLease is ignored. Every leader waits for the lease that a member advertises.
	UsualLease time.Duration
	// Deprecated: Format is ignored. It only decided when UsualLease applied.
	Format func(*Table) int
	// MaxSealed limits the number of slots that are sealed at the same time. A higher limit empties a silo in fewer rounds, but
	// makes more grains wait for a grain that is slow to finish. Default 256.
	MaxSealed int
	// WindsDown makes the Keeper ask for a WindDown before it seals a slot that moves. Slots that had to wait for background work
	// are then sealed even beyond MaxSealed.
	WindsDown bool
}

// Keeper is a silo's side of the membership log: it joins, renews the lease, and acquires and releases slots. It takes Tick,
// Applied, Heard, Started, Stop, Stay, WoundDown and Drained, and returns Ask, Gained, WindDown, Seal, Serving and Ended.
//
// A slot moves in three steps: the holder seals it, the holder releases it once it is drained, and the target serves it, starting
// with the view in which the release was logged. Once a slot is sealed under a token, it is never served under that token again,
// because its release may already be in the log. The release names the target to which the host has handed the slot's contents,
// so it has no effect if the slot has another target by then.
type Keeper struct {
	cfg   KeeperConfig
	join  Join
	lease *Lease
	hooks hooks

	table            *Table
	member           Member // zero while the incarnation is not a member, so member number 0 means "not a member"
	ended            bool
	newestKnownView  uint64 // the number of the newest view that another silo has mentioned
	started          bool
	stopping         bool
	mustRemainMember bool          // the silo must remain a member, so Left must not be requested yet: see Stay
	askedAt          time.Duration // when a Join, Ready, Leave or Left was last sent
	pendingCommand   Command       // the command sent at askedAt; nil if none is outstanding
	sealed           map[Place]*sealedSlot
	raised           raisedTokens // the previous tokens of slots whose token a merge has raised (pools_raised_tokens.go)
	needsScan        bool         // the table may have rows to seal
	published        *Standing

	drainingBackground map[Place]uint64 // the slots that are waiting to be sealed, with their tokens (keeper_winddown.go)
	awaitsHost         bool             // the host has not answered the last WindDown yet
}

// sealedSlot is a slot that is sealed and not yet released.
type sealedSlot struct {
	row            Row
	drained        bool
	releaseAskedAt time.Duration // when its release was last requested; negative if never
}

// NewKeeper returns the Keeper of an incarnation that is not a member yet. It returns an error if cfg.Member is invalid.
func NewKeeper(cfg KeeperConfig) (*Keeper, error) {
	join, err := NewJoin(cfg.Member)
	if err != nil {
		return nil, err
	}

	if cfg.MaxSealed <= 0 {
		cfg.MaxSealed = 256
	}

	cfg.Times = cfg.Times.withDefaults()
	k := &Keeper{cfg: cfg, join: join, lease: NewLease(cfg.Times), table: NewRegistry().Table(), sealed: map[Place]*sealedSlot{}, hooks: globalHooks()}
	k.drainingBackground = map[Place]uint64{}
	k.publish(true)

	return k, nil
}

// Standing returns what the silo may serve as of the last Step. It returns the same pointer as long as nothing has changed.
func (k *Keeper) Standing() *Standing { return k.published }

// Step implements machine.Machine.
func (k *Keeper) Step(now time.Duration, in Input, out []Effect) []Effect {
	if k.ended {
		return out
	}

	sealsChanged := false
	switch in := in.(type) {
	case Applied:
		before := k.table
		out, sealsChanged = k.handleApplied(now, in, out)
		if k.table != before {
			out = k.sealRedirected(out)
		}
	case Heard:
		k.newestKnownView = max(k.newestKnownView, in.Number)
	case Started:
		k.started = true
	case Stop:
		k.stopping = true
	case Stay:
		if _, isEnding := k.pendingCommand.(Left); !isEnding { // a Left that has already been sent cannot be withdrawn
			k.mustRemainMember = in.Staying
		}
	case WoundDown:
		out, sealsChanged = k.handleWoundDown(in.Rows, out)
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
		var sealedMore bool
		out, sealedMore = k.beginMoves(out)
		sealsChanged = sealsChanged || sealedMore
	}

	k.publish(sealsChanged)
	return out
}

// handleApplied processes the renewals and the view of one entry. sealsChanged reports whether the set of sealed slots has
// changed.
func (k *Keeper) handleApplied(now time.Duration, a Applied, out []Effect) (_ []Effect, sealsChanged bool) {
	for _, r := range a.Renewed {
		if r.Run == k.join.Member.Run {
			k.lease.Granted(now, r.Mark)
		}
	}

	if a.Table == nil || a.Table.Number <= k.table.Number {
		return out, false
	}

	old := k.table
	k.table, k.raised = a.Table, k.raised.advance(old, a.Table)
	m, isMember := a.Table.Has(k.join.Member.Run)
	if !isMember {
		// This incarnation has ended if it was a member before, or if the view lists it as dead or lists a later incarnation.
		// Otherwise its Join has not been applied yet.
		if m, known := a.Table.Member(k.join.Member.ID); k.member.memberNumber != 0 || known && m.Incarnation >= k.join.Member.Incarnation {
			return k.end(old, out), true
		}
		return out, false
	}

	oldState := k.member.State
	k.member = m
	k.needsScan = true

	if m.State == Active && oldState != Active {
		out = append(out, Serving{})
	}

	out, sealsChanged = k.updateDrainingBackground(old, out)

	// Forget the sealed slots that are no longer held under their token, or whose pool has another id. If one of them still has
	// to move, it is sealed again.
	for place, s := range k.sealed {
		if r, ok := k.table.Row(place); !ok || r.Holder != m.Run || r.Token != s.row.Token {
			delete(k.sealed, place)
			sealsChanged = true
		}
	}

	if gained := k.gainedRows(old); len(gained) > 0 {
		out = append(out, Gained{gained})
	}

	if rows := k.sealRaised(); len(rows) > 0 {
		return append(out, Seal{rows}), true
	}

	return out, sealsChanged
}

// sealRaised seals all rows of this silo whose tokens a merge of pools has raised. MaxSealed does not apply: no activation may
// begin under the raised token while others still run under the previous one. The release gives the slot back to this silo, under
// a new token.
func (k *Keeper) sealRaised() (rows []Row) {
	for _, kind := range slices.Sorted(maps.Keys(k.raised)) {
		p := k.table.kinds[kind]
		for slot, previousToken := range k.raised[kind] {
			if previousToken != 0 && p.rows[slot].holder == k.member.memberNumber && k.sealed[Place{p.id, slot}] == nil {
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
			*s = sealedSlot{row: row, releaseAskedAt: -1}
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
	k.sealed[row.Place] = &sealedSlot{row: row, releaseAskedAt: -1}
	delete(k.drainingBackground, row.Place)
	return row
}

// end ends the incarnation. old is the last view in which it was a member, if it ever was one.
func (k *Keeper) end(old *Table, out []Effect) []Effect {
	held, _ := old.Held(k.join.Member.Run)

	// The exit is voluntary only if the member was leaving, held no slots, and was no longer required to remain a member (see
	// Stay).
	out = append(out, Ended{Removed: k.member.State != Leaving || held > 0 || k.mustRemainMember})
	k.ended = true
	k.member = Member{}
	k.lease.End()
	clear(k.sealed)
	clear(k.drainingBackground)

	return out
}

// gainedRows lists the rows that this silo holds in the newest view and did not hold in old.
func (k *Keeper) gainedRows(old *Table) (rows []Row) {
	for _, p := range k.table.pools {
		prev := old.kinds[p.kinds[0]] // not looked up by id, because the pool may result from a split or a merge
		if prev != nil && prev.rows == p.rows {
			continue
		}

		for slot := range p.rows {
			r := &p.rows[slot]
			if r.holder == k.member.memberNumber && (prev == nil || prev.rows[slot].holder != r.holder || prev.rows[slot].token != r.token) {
				if rows == nil && (prev == nil || prev.rows[slot].target == 0) { // first assignment: preallocate, because growing copies large rows
					rows = make([]Row, 0, len(k.table.pools)*(Slots/len(k.table.Members)+1))
				}
				rows = append(rows, k.table.row(p, slot))
			}
		}
	}

	return rows
}

// beginMoves starts to move the slots that have another target, up to the limit MaxSealed.
func (k *Keeper) beginMoves(out []Effect) (_ []Effect, sealed bool) {
	if k.member.memberNumber == 0 || !k.needsScan || k.awaitsHost || len(k.sealed) >= k.cfg.MaxSealed {
		return out, false
	}

	var rows []Row
	for _, p := range k.table.pools {
		for slot := range p.rows {
			r := &p.rows[slot]
			// A slot without a target stays open, unless this silo is leaving.
			if r.holder != k.member.memberNumber || r.target == r.holder || r.target == 0 && k.member.State != Leaving {
				continue
			}
			if place := (Place{p.id, slot}); k.sealed[place] != nil || k.drainingBackground[place] != 0 {
				continue
			}

			rows = append(rows, k.table.row(p, slot))
			if len(k.sealed)+len(rows) >= k.cfg.MaxSealed {
				return append(out, k.beginMove(rows)), true
			}
		}
	}

	k.needsScan = false
	if len(rows) == 0 {
		return out, false
	}

	return append(out, k.beginMove(rows)), true
}

// tick sends the requests that are due: a renewal, the next step in the incarnation's lifecycle, and releases. A new step is
// requested immediately, and repeated after Times.Retry. The Join after a crash is repeated on every tick (isJoinUrgent).
func (k *Keeper) tick(now time.Duration, out []Effect) []Effect {
	if k.member.memberNumber != 0 {
		if timestamp, due := k.lease.Due(now); due {
			out = append(out, Ask{Renew{[]Renewal{{k.member.Run, timestamp}}}})
		}
	}

	if c := k.nextCommand(now); c == nil {
		k.pendingCommand = nil
	} else if k.pendingCommand == nil || k.pendingCommand.tag() != c.tag() || now-k.askedAt >= k.cfg.Times.Retry || k.isJoinUrgent() {
		k.pendingCommand = c
		k.askedAt = now
		out = append(out, Ask{c})
	}

	return k.requestReleases(now, out)
}

// nextCommand returns the lifecycle command that the silo has to send next, or nil.
func (k *Keeper) nextCommand(now time.Duration) Command {
	run := k.join.Member.Run
	switch {
	case k.member.memberNumber == 0 && !k.stopping:
		return k.join
	case k.member.memberNumber == 0:
		return nil
	case k.stopping && k.member.State != Leaving:
		return Leave{run}
	case k.member.State == Leaving:
		if held, _ := k.table.Held(run); held == 0 && !k.mustRemainMember {
			return Left{run}
		}
	case k.member.State == Joining && k.started && k.lease.Valid(now):
		return Ready{run} // an active silo gets slots immediately, so it must be able to serve them
	}

	return nil
}

// requestReleases requests the release of the drained slots, with one command per pool.
func (k *Keeper) requestReleases(now time.Duration, out []Effect) []Effect {
	var command *Release
	for _, place := range slices.SortedFunc(maps.Keys(k.sealed), Place.compare) {
		s := k.sealed[place]
		if !s.drained || s.releaseAskedAt >= 0 && now-s.releaseAskedAt < k.cfg.Times.Retry {
			continue
		}

		s.releaseAskedAt = now
		if command == nil || command.Pool != place.Pool {
			if command != nil {
				out = append(out, Ask{*command})
			}
			command = &Release{Run: k.member.Run, Pool: place.Pool}
		}

		command.Held = append(command.Held, Held{place.Slot, s.row.Token})
		command.targets = append(command.targets, k.table.pool(place.Pool).rows[place.Slot].target) // equals the target in s.row, because the slot is drained
	}

	if command != nil {
		out = append(out, Ask{*command})
	}

	return out
}

// publish creates a new Standing if the previous one is out of date. sealsChanged reports whether k.sealed or k.drainingBackground
// has changed. If neither has, the new Standing shares the maps of the old one.
func (k *Keeper) publish(sealsChanged bool) {
	s := k.published
	if s != nil && !sealsChanged && s.table == k.table && s.until == k.lease.until &&
		s.newestKnownView == k.newestKnownView && s.memberNumber == k.member.memberNumber {
		return
	}

	next := &Standing{
		self:            k.join.Member.Run,
		memberNumber:    k.member.memberNumber,
		table:           k.table,
		raised:          k.raised,
		until:           k.lease.until,
		newestKnownView: k.newestKnownView,
		hooks:           k.hooks,
	}
	if s != nil && !sealsChanged {
		next.sealed = s.sealed
		next.drainingBackground = s.drainingBackground
	} else {
		next.drainingBackground = maps.Clone(k.drainingBackground)
		next.sealed = make(map[Place]uint64, len(k.sealed))
		for place, slot := range k.sealed {
			next.sealed[place] = slot.row.Token
		}
	}

	k.published = next
}
