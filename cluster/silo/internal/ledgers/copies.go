package ledgers

import (
	"context"
	"errors"
	"time"

	"github.com/martinelli-go/martinelli/txn/commit"
	txnhost "github.com/martinelli-go/martinelli/txn/host"
)

// A grain's state may be stored in a provider outside the ledgers, where an index cannot watch its changes. So package indexes
// keeps a copy of each such indexed state in the ledgers, under the number commit.CopyOf(field). This file defines the encoding of
// a copy, and the two lists in which a ledger keeps them: all copies, and the dirty ones, which may differ from the provider's
// value.

// Copy is a ledger's copy of an indexed field that is stored in a provider. It is encoded as a flags byte, followed by the value.
type Copy struct {
	Value []byte // nil if there is none
	// InDoubt reports that the copy is dirty: the provider may have a different value.
	InDoubt bool
}

const copyHasValue, copyDirty = 1, 2

// The lists of copies.
const AllCopies, CopiesInDoubt = "all", "doubt"

// Encode returns nil for the zero Copy, which needs no record.
func (c Copy) Encode() []byte {
	var flags byte
	if c.Value != nil {
		flags |= copyHasValue
	}
	if c.InDoubt {
		flags |= copyDirty
	}

	if flags == 0 {
		return nil
	}

	return append([]byte{flags}, c.Value...)
}

// DecodeCopy is the inverse of Encode.
func DecodeCopy(b []byte) (c Copy) {
	if len(b) == 0 {
		return c
	}

	c.InDoubt = b[0]&copyDirty != 0
	if b[0]&copyHasValue != 0 {
		c.Value = b[1:]
	}

	return c
}

// listEntriesOfCopy returns an entry for each list that a copy is on: see Lister. txnhost.Held extracts the copy from its
// record.
func listEntriesOfCopy(record []byte) []commit.Mark {
	if saved, _ := txnhost.Held(record); DecodeCopy(saved).InDoubt {
		return []commit.Mark{{List: AllCopies}, {List: CopiesInDoubt}}
	}
	return []commit.Mark{{List: AllCopies}}
}

// EachCopy calls each with the key of every grain in one list of a field's copies. If a ledger fails, the others are still
// listed.
func (s *Leaders) EachCopy(ctx context.Context, kind string, field uint32, list string, each func(key string)) (failures error) {
	for ledger := range 1 + s.Ledgers.Layout.Count {
		q := commit.ListQuery{Kind: kind, State: commit.CopyOf(field), Lists: []string{list}, Size: 1024}
		for more := true; more && ctx.Err() == nil; {
			pageCtx, cancel := context.WithTimeout(ctx, copiesPageTimeout)
			page, err := s.listAt(pageCtx, ledger, q)
			cancel()

			for _, listed := range page.States {
				each(listed.Key)
				q.After(listed)
			}

			more = page.More
			failures = errors.Join(failures, err)
		}
	}

	return failures
}

// copiesPageTimeout bounds the wait for one page.
const copiesPageTimeout = 5 * time.Second
