package commit

import (
	"encoding/binary"
	"fmt"
	"strings"

	"github.com/zeebo/xxh3"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// When the ledger forgets a device (devices_expiry.go), it keeps a tombstone, which records how many changes of each sequence it
// had processed. A device that returns asks for the tombstone, and so learns which of its changes were never applied, regardless
// of what its peers, or devices with a copy of its database, have pushed. It can push those changes again under a new device
// incarnation. That is safe only where the counts are complete, which is the case for the incarnations that began after the time
// Tombstone.Unsure and up to Tombstone.Horizon. So Unsure is raised whenever counts are lost:
//
//   - devices.update has dropped incarnations of a live device, which leaves no counts (withHorizonOf).
//   - The counts exceed maxCountsBytes (withCountsOf).
//   - An earlier release has forgotten devices (countsUnknownUpTo).
//
// Earlier releases keep no tombstones, and their replicas run side by side with newer ones. So tombstones are stored as system
// records, which those releases preserve, and the results of entries do not depend on them. Each replica works out by itself for
// which incarnations it may lack counts.

// Tombstone is what a replica of the ledger knows about the forgotten incarnations of one device. What it states about an
// incarnation remains true.
//
//pb:options append=*Append decode=DecodeTombstone unknown=off 1=Horizon 2=Unsure 3=counts
type Tombstone struct {
	// The incarnations that began up to Horizon are forgotten. Nothing is known about those that began up to Unsure.
	Horizon, Unsure int64
	counts          []byte // for each sequence, its hash in 8 bytes and its count as a varint
}

// maxCountsBytes bounds the size of the counts of one device, so that they fit into a message.
const maxCountsBytes = 256 << 10

func (s Sequence) hash() uint64 {
	key := s.Variable.Key()
	if s.Variable.Kind() == deletedKind {
		key, _, _ = strings.Cut(key, "/") // see shortName
	}
	return xxh3.HashStringSeed(key, xxh3.HashStringSeed(s.Variable.Kind(), uint64(s.Opening)))
}

// Counts returns a function that looks up how many changes of a forgotten sequence were applied or refused.
func (t *Tombstone) Counts() func(Sequence) uint64 {
	all := map[uint64]uint64{}
	for b := t.counts; len(b) > 8; {
		count, n := protowire.ConsumeVarint(b[8:])
		if n < 0 {
			break
		}

		hash := binary.LittleEndian.Uint64(b)
		all[hash] = max(all[hash], count)
		b = b[8+n:]
	}

	return func(s Sequence) uint64 {
		// The receipt of a deleted variable was stored under its hashed name.
		deleted := Sequence{Opening: s.Opening, Variable: shortName(s.Variable)}
		return max(all[s.hash()], all[deleted.hash()])
	}
}

// Tombstone returns the tombstone of a device. It may be called even if the ledger has not forgotten the device, or has never
// seen it. The result is invalid if the ledger is halted afterwards.
func (l *Ledger) Tombstone(owner Owner, id uint64) Tombstone {
	l.mu.RLock()
	defer l.mu.RUnlock()

	k := deviceKey{owner, id}
	t := l.devices.tombstoneOf(k)
	if _, known := l.devices.all.get(k); !known {
		t.Horizon = l.devices.times.horizon
	}

	t.Unsure = max(t.Unsure, l.devices.countsUnknownUpTo())
	return t
}

// tombstonesKind is the kind of the states that hold tombstones. Only silos write states of such kinds under wire.PlaceState.
const tombstonesKind = "martinelli.devices"

// sweptKey is the key of a record that reuses the encoding of a Tombstone. Its Horizon is the time of the last sweep (the daily
// scan for inactive devices) that left tombstones, and its Unsure is the result of countsUnknownUpTo at that time.
var sweptKey = StateKey{Grain: wire.NewID(tombstonesKind, ""), State: wire.PlaceState}

// stateKey returns the key of a device's stored tombstone. While the ledger remembers the device, the stored Horizon is the
// horizon that the device had when the ledger began to remember it: see noteFirstHorizon.
func (k deviceKey) stateKey() StateKey {
	return StateKey{Grain: wire.NewID(tombstonesKind, fmt.Sprintf("%x%016x", k.owner[:], k.id)), State: wire.PlaceState}
}

func (d *devices) getTombstone(k StateKey) Tombstone {
	t, _ := DecodeTombstone(d.records.get(k)) // cannot fail: only putTombstone writes the record
	return t
}

func (d *devices) putTombstone(k StateKey, t Tombstone) { d.records.put(k, t.Append(nil)) }

// tombstoneOf returns the stored tombstone of a device, updated with the ledger's current data about the device.
func (d *devices) tombstoneOf(k deviceKey) Tombstone {
	t := d.getTombstone(k.stateKey())
	if index, found := d.expired.find(k); found {
		rows := d.rows.CaptureRows()
		defer rows.Release()
		return t.withHorizonOf(d.expired[index].device).withCountsOf(d.expired[index], rows)
	}

	dev, _ := d.all.get(k)
	return t.withHorizonOf(dev)
}

// withHorizonOf returns t with the horizon of d. While a device is remembered, only devices.update raises its horizon, and it
// keeps no counts for the incarnations that it drops. So if the horizon has risen, Unsure rises with it. update leaves at least
// minIncarnations incarnations, so it has dropped nothing from a device that has fewer.
func (t Tombstone) withHorizonOf(d device) Tombstone {
	if len(d.incarnations) >= minIncarnations && d.horizon > t.Horizon {
		t.Unsure = max(t.Unsure, d.horizon)
	}
	t.Horizon = d.horizon
	return t
}

// noteFirstHorizon records the horizon that a device has when the ledger begins to remember it.
func (d *devices) noteFirstHorizon(k deviceKey, horizon int64) {
	if _, known := d.all.get(k); !known && horizon != 0 {
		t := d.getTombstone(k.stateKey())
		t.Horizon = horizon
		d.putTombstone(k.stateKey(), t)
	}
}

// withCountsOf returns t with the counts of an expired device added.
func (t Tombstone) withCountsOf(d deviceRecord, rows CapturedRows) Tombstone {
	t.counts = append([]byte(nil), t.counts...) // a snapshot may be reading them
	for _, o := range d.incarnations {
		eachReceipt(rows, d.rowsOf(o.name), func(r receiptRecord) {
			t.counts = protowire.AppendVarint(binary.LittleEndian.AppendUint64(t.counts, r.hash()), r.receipt.Count)
		})

		if len(t.counts) > maxCountsBytes {
			t.counts, t.Unsure = nil, max(t.Unsure, o.createdAt)
		}
	}

	return t
}

// countsUnknownUpTo returns the start time up to which an earlier release may have forgotten incarnations, either in this replica or in
// one whose snapshot this replica has restored. Such a release advances times.swept, but not the record under sweptKey. So if the
// two differ, any incarnation up to the horizon of all forgotten devices may lack counts.
func (d *devices) countsUnknownUpTo() int64 {
	if last := d.getTombstone(sweptKey); last.Horizon == d.times.swept {
		return last.Unsure
	}
	return d.times.horizon
}

func (d *devices) sweepIsDue(now int64) bool {
	elapsed := now - d.times.swept
	return max(elapsed, -elapsed) >= sweepInterval
}

// sweep expires inactive devices, and records that this sweep leaves tombstones.
func (d *devices) sweep(now int64) {
	countsUnknownUpTo := d.countsUnknownUpTo()
	d.expireInactive(now)
	if d.times.horizon != 0 {
		d.putTombstone(sweptKey, Tombstone{Horizon: d.times.swept, Unsure: countsUnknownUpTo})
	}
}
