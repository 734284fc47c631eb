package device

import "github.com/martinelli-go/martinelli/grains/wire"

// See doc.go for the terms that this file uses.

// fetcher asks the silo for the variables that are stale, which means that their bases may lack some of the silo's data. It sends
// a digest of each base. The silo answers with what the base lacks, and sends the changes of the variable from then on.
type fetcher struct {
	*env

	last uint64 // the number of the last Fetch or Follow (a subscription to a prefix), to a silo or a peer

	// These are reset with each session.
	wanted               []*variable            // waiting to be fetched
	running              map[uint64][]*variable // by the number of their fetch
	awaitingPermission   []*variable            // denied for now, but a push may grant permission to read them; see hold_create.go
	lastBeforePermission uint64                 // the value of last when such a permission may last have been granted
}

func (fs *fetcher) reset() {
	clear(fs.running)
	fs.wanted = nil
	fs.awaitingPermission = nil
	fs.lastBeforePermission = 0
}

func (fs *fetcher) nextNumber() uint64 {
	fs.last++
	return fs.last
}

// Refresh schedules a fetch of a held variable, which compares its base with a silo's replica.
func (m *Machine) Refresh(id wire.ID) { m.fetcher.refresh(id) }

// refresh implements [Machine.Refresh].
func (fs *fetcher) refresh(id wire.ID) {
	if v := fs.vars.byID[id]; v != nil && v.requested {
		v.stale = true
		fs.enqueue(v)
	}
}

// enqueue schedules a fetch of v, if v is stale and does not have to wait.
func (fs *fetcher) enqueue(v *variable) {
	if fs.silo.online() && v.stale && !v.queued && !v.paused && v.fetch == 0 {
		v.queued, fs.wanted = true, append(fs.wanted, v)
	}
}

// preferLast moves the variable that was enqueued last to the front.
func (fs *fetcher) preferLast() {
	if last := len(fs.wanted) - 1; last > 0 {
		fs.wanted[0], fs.wanted[last] = fs.wanted[last], fs.wanted[0]
	}
}

// send sends the fetches that are due.
func (fs *fetcher) send() {
	for len(fs.wanted) > 0 && len(fs.running) < MaxFetches {
		// After makes the replica catch up first: with the last answered push (meta.pos), and with the cut of the bases.
		f := &Fetch{Number: fs.nextNumber(), After: max(fs.meta.pos, fs.meta.cut)}
		for size := 0; len(fs.wanted) > 0 && len(f.Wants) < MaxWants && size < batchBytes; fs.wanted = fs.wanted[1:] {
			v := fs.wanted[0]
			v.queued = false
			if !v.stale {
				continue
			}

			v.stale = false
			v.earlyComplete = false
			v.fetch = f.Number
			v.created = v.onlyLocal()
			v.awaitsPermission = false
			f.Wants, fs.running[f.Number] = append(f.Wants, fs.siloWant(v)), append(fs.running[f.Number], v)
			size += len(f.Wants[len(f.Wants)-1].Digest)
		}

		if len(f.Wants) > 0 {
			fs.out.send(Silo, Message{Fetch: f})
		}
	}
}

// finish returns the variables of a fetch that has ended.
func (fs *fetcher) finish(number uint64) []*variable {
	vars := fs.running[number]
	delete(fs.running, number)
	return vars
}

// want returns a Want that asks for the data which is missing from state. state may be nil.
func (v *variable) want(state wire.Copyable) Want {
	if state == nil || state.Hash() == 0 {
		return Want{Variable: v.id}
	}
	return Want{Variable: v.id, Hash: state.Hash(), Digest: state.FineDigest()}
}
