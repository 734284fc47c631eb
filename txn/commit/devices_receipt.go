package commit

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/crdt/meter"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// A Receipt is the ledger's record of one Sequence of a device's changes: how many changes it has processed (applied or refused),
// which it has refused, and which of the ledger's dots have replaced the device's dots. devices_push.go updates receipts, and
// devices_receipt_rows.go stores them. Devices receive them in the answer to a push (Handed) and from peers, and combine them
// with Merge.

// Cause is why a change of a device has not taken effect. The numbers are stored.
type Cause uint8

const (
	// CauseDenied means that the change's principal may not write the variable.
	CauseDenied Cause = iota + 1
	// CauseInvalid means that the variable's type has refused the change, or that the change is too large.
	CauseInvalid
	// CauseTooOld means that the change refers to changes whose dots the ledger can no longer translate.
	CauseTooOld
	// CauseForgotten means that the ledger does not remember whether it has applied the change.
	CauseForgotten
	// CauseForked means that a different change has the same identity as this change, or as one that precedes it.
	CauseForked
	// CauseLater means that the change cannot be pushed now. It stays on the device.
	CauseLater
	// CauseWithdrawn means that the device has withdrawn the change.
	CauseWithdrawn
)

func causeOf(f wire.Field) (Cause, error) {
	n, _ := f.Raw()
	if n > uint64(CauseWithdrawn) {
		return 0, fmt.Errorf("%w: unknown cause %d", errMalformed, n)
	}
	return Cause(n), nil
}

// Fold is a dot mapping. It maps a range of a sequence's dots to dots of the ledger: the device's dots After+1 to Last have
// become the ledger's dots from To+1 on.
type Fold struct{ After, Last, To uint64 }

// Refusal records that the changes of a sequence from First to Last were processed but had no effect.
//
//pb:options check=.check 1=First 2=Last 3=Cause,get=causeOf 4=Reason
type Refusal struct {
	First, Last uint64
	Cause       Cause
	Reason      string
}

// Receipt is what the ledger remembers about a sequence. Its slices are shared and append-only. Its encoding has three varints
// for each dot mapping: the gap before the mapping, its length, and To.
//
//pb:options append=*Append decode=DecodeReceipt before=.preallocate 5=folds,type=bytes,write=.appendDotMappings,read=.decodeDotMappings
type Receipt struct {
	Count uint64 `pb:"1"`              // the number of changes that were applied or refused
	Sum   uint32 `pb:"2,get=uint32Of"` // the hash (Change.Sum) of the last processed change
	Dots  uint64 `pb:"3"`              // the last dot of the processed changes

	// The dot mappings in Folds are in order, and Newest comes after them. The mappings of the dots up to Lost were dropped. A
	// later dot that is in no mapping belongs to a refused change.
	Folds  []Fold
	Newest Fold
	Lost   uint64 `pb:"4"`

	Refusals []Refusal `pb:"6"` // in order
}

// beganRefused reports whether the first change of its sequence was refused.
func (r *Receipt) beganRefused() bool { return len(r.Refusals) > 0 && r.Refusals[0].First == 1 }

const (
	// maxDotMappings bounds the number of dot mappings in a receipt. A new mapping begins when other writers have added to the
	// variable in between.
	maxDotMappings = 1024
	// maxRefusals bounds the number of refusals in a receipt.
	maxRefusals = 32
	// MaxReason bounds the length of a refusal's reason.
	MaxReason = 256
)

// ErrNameLost reports that a change has observed another change whose dots cannot be translated.
var ErrNameLost = errors.New("it refers to an earlier change whose name the ledger does not know")

// Became translates a run (a range) of the sequence's dots, and calls each with the corresponding runs under the ledger's actor.
// Dots of refused changes map to nothing. It returns ErrNameLost for dots whose mappings were dropped, or whose changes are not
// processed yet.
func (r *Receipt) Became(run crdt.Run, ledger crdt.Actor, each func(crdt.Run)) error {
	translate := func(f Fold) {
		if from, to := max(run.From, f.After+1), min(run.To, f.Last); from <= to {
			each(crdt.Run{Actor: ledger, From: from - f.After + f.To, To: to - f.After + f.To})
		}
	}

	first, _ := slices.BinarySearchFunc(r.Folds, run.From, func(f Fold, dot uint64) int { return cmp.Compare(f.Last, dot) })
	for _, f := range r.Folds[first:] {
		if f.After >= run.To {
			break
		}
		translate(f)
	}

	translate(r.Newest)
	if run.From <= r.Lost || run.To > r.Dots {
		return ErrNameLost
	}

	return nil
}

// Refused returns why a change was refused, or false if it was not.
func (r *Receipt) Refused(number uint64) (Refusal, bool) {
	i := slices.IndexFunc(r.Refusals, func(f Refusal) bool { return f.First <= number && number <= f.Last })
	if i < 0 {
		return Refusal{}, false
	}
	return r.Refusals[i], true
}

// hasProcessed reports whether a change is already processed. Only the hash (Change.Sum) of the last processed change is kept, so
// an earlier change is not checked for a fork (a different change with the same number).
func (r *Receipt) hasProcessed(c *Change) bool {
	return c.Number < r.Count || c.Number == r.Count && c.Sum == r.Sum
}

// isNext reports whether a change is the next in the sequence: its number, its hash chain and its dots all continue the receipt.
func (r *Receipt) isNext(c *Change) bool {
	return c.Number == r.Count+1 && c.Previous == r.Sum && c.After == r.Dots
}

// advance records the next change as processed.
func (r *Receipt) advance(c *Change) {
	r.Count = c.Number
	r.Sum = c.Sum
	r.Dots = c.Last
}

// addDotMapping adds a dot mapping that ends after all existing mappings.
func (r *Receipt) addDotMapping(f Fold) {
	switch n := r.Newest; {
	case f.Last <= n.Last || f.Last == f.After: // already known, or empty
		return
	case n.Last == 0: // the first mapping
	case f.After <= n.Last && f.To-f.After == n.To-n.After: // it continues the newest mapping with the same offset, so merge them
		f.After = n.After
		f.To = n.To
	case f.After < n.Last: // only a receipt from a peer can contradict itself
		return
	default: // beyond maxDotMappings, the oldest quarter is dropped
		r.Folds = append(r.Folds, n)
		if len(r.Folds) > maxDotMappings {
			r.Lost, r.Folds = r.Folds[maxDotMappings/4-1].Last, slices.Clone(r.Folds[maxDotMappings/4:])
		}
	}

	r.Newest = f
}

// refuse records that the next change had no effect.
func (r *Receipt) refuse(cause Cause, reason string) {
	f := Refusal{r.Count + 1, r.Count + 1, cause, strings.Clone(reason[:min(len(reason), MaxReason)])}
	all := slices.Clone(r.Refusals)
	if n := len(all) - 1; n >= 0 && all[n].Last == r.Count && all[n].Cause == cause && all[n].Reason == f.Reason {
		all[n].Last++
	} else {
		all = append(all, f)
	}

	r.Refusals = all
}

// compact returns the receipt as it is stored. Beyond maxRefusals, the oldest refusals merge into one range with
// CauseForgotten.
func (r Receipt) compact() Receipt {
	if over := len(r.Refusals) - maxRefusals; over > 0 {
		r.Refusals = append([]Refusal{{r.Refusals[0].First, r.Refusals[over].Last, CauseForgotten, ""}}, r.Refusals[over+1:]...)
	}
	return r
}

// since returns the part of the receipt that covers c and the changes after it.
func (r Receipt) since(c *Change) Receipt {
	first, _ := slices.BinarySearchFunc(r.Folds, c.After+1, func(f Fold, dot uint64) int { return cmp.Compare(f.Last, dot) })
	r.Folds = r.Folds[first:]
	r.Refusals = slices.DeleteFunc(slices.Clone(r.Refusals), func(f Refusal) bool { return f.Last < c.Number })
	return r
}

// Merge adds another receipt of the same sequence, or a part of one, if the other receipt records more processed changes than r.
func (r *Receipt) Merge(other Receipt) {
	if other.Count <= r.Count {
		return
	}

	for _, f := range other.Folds {
		r.addDotMapping(f)
	}

	r.addDotMapping(other.Newest)
	older := slices.DeleteFunc(slices.Clone(r.Refusals), func(f Refusal) bool {
		return len(other.Refusals) > 0 && f.Last >= other.Refusals[0].First
	})
	r.Refusals = append(older[max(0, len(older)-maxRefusals):], other.Refusals...)
	r.Count = other.Count
	r.Sum = other.Sum
	r.Dots = other.Dots
	r.Lost = max(r.Lost, other.Lost)
}

func (r *Receipt) appendDotMappings(b []byte, n protowire.Number) []byte {
	var mappings []byte
	var last uint64
	for _, f := range append(slices.Clip(r.Folds), r.Newest) {
		if f.Last > 0 {
			mappings = protowire.AppendVarint(protowire.AppendVarint(protowire.AppendVarint(mappings, f.After-last), f.Last-f.After), f.To)
			last = f.Last
		}
	}

	return wire.AppendBytes(b, n, mappings)
}

// preallocate preallocates Refusals before decoding. It allocates once, through meter, which limits the memory that untrusted input
// can use, because receipts also come from peers.
func (r *Receipt) preallocate(b []byte) error {
	refusals := 0
	err := eachField(b, func(f wire.Field) error {
		if _, body := f.Raw(); f.Number == 6 && len(body) > 0 { // Receipt.Refusals
			refusals++
		}
		return nil
	})

	r.Refusals = meter.Grow(nil, r.Refusals, refusals)
	return err
}

func (r *Receipt) decodeDotMappings(f wire.Field) error {
	_, b := f.Raw()
	if r.Newest.Last > 0 {
		return fmt.Errorf("%w: two lists of folds", errMalformed)
	}

	numbers := 0
	for _, c := range b { // count the varints: the last byte of each is less than 0x80
		numbers += int(^c >> 7)
	}

	r.Folds = meter.Grow(nil, r.Folds, max(0, numbers/3-1))
	for len(b) > 0 {
		var v [3]uint64
		for i := range v {
			var n int
			v[i], n = protowire.ConsumeVarint(b)
			if n < 0 || v[i] > 2*maxDots {
				return errMalformed
			}

			b = b[n:]
		}

		after := r.Newest.Last + v[0]
		if v[1] == 0 || after > 2*maxDots {
			return errMalformed
		}

		if r.Newest.Last > 0 {
			r.Folds = append(r.Folds, r.Newest)
		}

		r.Newest = Fold{after, after + v[1], v[2]}
	}

	return nil
}

func (r *Refusal) check() error {
	if r.First == 0 {
		return fmt.Errorf("%w: a refusal of no change", errMalformed)
	}
	return nil
}

// Handed is the answer to a push ([HandIn]). Unknown fields are skipped, because devices may run older builds than silos.
//
//pb:options append=*Append decode=DecodeHanded unknown=off
type Handed struct {
	// Pos is the position of the push's entry. A replica that has applied the ledger up to Pos reflects all changes that the
	// receipts count.
	Pos       uint64     `pb:"1"`
	Sequences []Answered `pb:"2"`
	// Deltas are the effects of the changes that this push has applied, one for each variable.
	Deltas []Delta `pb:"3,enc=appendWithoutPos,dec=decodeWithoutPos"`
	// Newest is the start time of the device's newest incarnation that the ledger knows. If the device has had no such
	// incarnation, its database is a copy of one that has been used elsewhere.
	Newest int64 `pb:"4"`
}

// Answered is the result for the changes of one sequence in a push.
//
//pb:options unknown=off 1=Variable.Kind 2=Variable.Key 3=Opening
type Answered struct {
	Sequence
	// Receipt contains the dot mappings and refusals from the first of these changes on.
	Receipt Receipt `pb:"4,omitempty"`
	// Before is the receipt's Count before this push. The changes that were applied earlier are not among the deltas.
	Before uint64 `pb:"5"`
	// Stop is why the changes after Count were not applied, or 0 if there were no such changes.
	Stop   Cause  `pb:"6,get=causeOf"`
	Reason string `pb:"7"`
}

func appendWithoutPos(b []byte, d Delta) []byte {
	return putDelta(b, &Delta{Variable: d.Variable, Bytes: d.Bytes})
}

func decodeWithoutPos(b []byte) (Delta, error) {
	d, err := decodeDelta(b)
	d.Pos = 0
	return d, err
}
