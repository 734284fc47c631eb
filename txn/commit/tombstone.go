package commit

import (
	"encoding/binary"
	"fmt"
	"strings"

	"github.com/zeebo/xxh3"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// When the ledger forgets a device (gone.go), it keeps a tombstone: how many changes of each sequence it had counted. A
// device that returns asks for it, and so learns which of its changes were never applied, whatever its copies and peers have
// handed in. It can hand those in again under a new opening. That is safe only where the counts are complete, which is for
// the openings born after Unsure and up to Horizon. So Unsure rises wherever counts are lost:
//
//  - devices.update has dropped openings of a live device, which leaves no counts (with).
//  - The counts are over maxCounts (counting).
//  - An earlier release has forgotten devices (unsureUpTo).
//
// Earlier releases keep no tombstones, and replicas of both run side by side. So tombstones are stored as records of silos,
// which those releases carry along, and no result of an entry depends on them. Each replica works out by itself for which
// openings it may lack counts.

// Tombstone is what a replica of the ledger knows of the forgotten openings of one device. What it says of one stays true.
//
//pb:options append=*Append decode=DecodeTombstone unknown=off 1=Horizon 2=Unsure 3=counts
type Tombstone struct {
	// The openings that were born up to Horizon are forgotten. Nothing is known of those that were born up to Unsure.
	Horizon, Unsure int64
	counts          []byte // for each sequence, its hash in 8 bytes and its count as a varint
}

// maxCounts bounds the bytes of the counts of one device, so that they fit into a message.
const maxCounts = 256 << 10

func (s Sequence) hash() uint64 {
	key := s.Variable.Key()
	if s.Variable.Kind() == deletedKind {
		key, _, _ = strings.Cut(key, "/") // see shortName
	}
	return xxh3.HashStringSeed(key, xxh3.HashStringSeed(s.Variable.Kind(), uint64(s.Opening)))
}

// Counts returns a function that says how many changes of a forgotten sequence were applied or refused.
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
		// The receipt of a deleted variable was counted under its hidden name.
		deleted := Sequence{Opening: s.Opening, Variable: shortName(s.Variable)}
		return max(all[s.hash()], all[deleted.hash()])
	}
}

// Tombstone returns that of a device. The ledger need not have forgotten the device, or have heard of it. The result is
// of no use if the ledger has halted afterwards.
func (l *Ledger) Tombstone(owner Owner, id uint64) Tombstone {
	l.mu.RLock()
	defer l.mu.RUnlock()

	k := deviceKey{owner, id}
	t := l.devices.tombstoneOf(k)
	if _, known := l.devices.all.get(k); !known {
		t.Horizon = l.devices.times.horizon
	}

	t.Unsure = max(t.Unsure, l.devices.unsureUpTo())
	return t
}

// tombstonesKind is the kind of the states. Only silos write those of such kinds under wire.PlaceState.
const tombstonesKind = "martinelli.devices"

// sweptKey names a record in the encoding of a Tombstone. Its Horizon is the time of the last sweep that has left
// tombstones, and its Unsure is the result of unsureUpTo then.
var sweptKey = StateKey{Grain: wire.NewID(tombstonesKind, ""), State: wire.PlaceState}

// stateKey names the stored tombstone of a device. While the ledger remembers the device, the Horizon there is the one with
// which it began to: see noteFirstHorizon.
func (k deviceKey) stateKey() StateKey {
	return StateKey{Grain: wire.NewID(tombstonesKind, fmt.Sprintf("%x%016x", k.owner[:], k.id)), State: wire.PlaceState}
}

func (d *devices) getTombstone(k StateKey) Tombstone {
	t, _ := DecodeTombstone(d.records.get(k)) // only putTombstone writes it
	return t
}

func (d *devices) putTombstone(k StateKey, t Tombstone) { d.records.put(k, t.Append(nil)) }

// tombstoneOf adds what the ledger has of a device to what is stored.
func (d *devices) tombstoneOf(k deviceKey) Tombstone {
	t := d.getTombstone(k.stateKey())
	if at, is := d.gone.find(k); is {
		rows := d.rows.CaptureRows()
		defer rows.Release()
		return t.with(d.gone[at].device).counting(d.gone[at], rows)
	}

	known, _ := d.all.get(k)
	return t.with(known)
}

// with sets the Horizon to that of a device. While a device is remembered, only devices.update raises its horizon, and keeps
// no counts of the openings that it drops. So if the horizon has risen, Unsure rises with it. update leaves keptOpenings at
// least, so it has dropped nothing of a device with fewer.
func (t Tombstone) with(d device) Tombstone {
	if len(d.openings) >= keptOpenings && d.horizon > t.Horizon {
		t.Unsure = max(t.Unsure, d.horizon)
	}
	t.Horizon = d.horizon
	return t
}

// noteFirstHorizon notes the horizon with which the ledger begins to remember a device.
func (d *devices) noteFirstHorizon(k deviceKey, horizon int64) {
	if _, known := d.all.get(k); !known && horizon != 0 {
		t := d.getTombstone(k.stateKey())
		t.Horizon = horizon
		d.putTombstone(k.stateKey(), t)
	}
}

// counting adds the counts of a device that is gone.
func (t Tombstone) counting(d deviceRecord, rows CapturedRows) Tombstone {
	t.counts = append([]byte(nil), t.counts...) // a snapshot may be reading them
	for _, o := range d.openings {
		eachReceipt(rows, d.rowsOf(o.name), func(r receiptRecord) {
			t.counts = protowire.AppendVarint(binary.LittleEndian.AppendUint64(t.counts, r.hash()), r.receipt.Count)
		})

		if len(t.counts) > maxCounts {
			t.counts, t.Unsure = nil, max(t.Unsure, o.born)
		}
	}

	return t
}

// unsureUpTo returns up to which birth an earlier release may have forgotten openings, in this replica or in one whose
// snapshot it has taken. Such a release moves times.swept, but not the record under sweptKey. So if the two differ, any
// opening up to the horizon of all forgotten devices may lack counts.
func (d *devices) unsureUpTo() int64 {
	if last := d.getTombstone(sweptKey); last.Horizon == d.times.swept {
		return last.Unsure
	}
	return d.times.horizon
}

func (d *devices) sweepIsDue(now int64) bool {
	since := now - d.times.swept
	return max(since, -since) >= sweepTime
}

// sweep forgets old devices, and notes that they get tombstones.
func (d *devices) sweep(now int64) {
	unsure := d.unsureUpTo()
	d.forgetOld(now)
	if d.times.horizon != 0 {
		d.putTombstone(sweptKey, Tombstone{Horizon: d.times.swept, Unsure: unsure})
	}
}
