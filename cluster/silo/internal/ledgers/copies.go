package ledgers

import (
	"context"
	"errors"
	"time"

	"github.com/martinelli-go/martinelli/txn/commit"
	blocks "github.com/martinelli-go/martinelli/txn/host"
)

// A grain's state may be stored at a provider outside of the ledgers, where an index cannot follow it. So package indexes
// keeps a copy of each such indexed state in the ledgers, under the number commit.CopyOf(field). This file has the encoding
// of a copy, and the two lists in which a ledger keeps them: all copies, and those in doubt.

// Copy is what a ledger has of an indexed field at a provider. It is saved as a byte of flags, and the value.
type Copy struct {
	Value []byte // nil if there is none
	// InDoubt says that the provider may have another value.
	InDoubt bool
}

const copyHasValue, copyInDoubt = 1, 2

// The lists of copies.
const AllCopies, CopiesInDoubt = "all", "doubt"

// Encode returns nil for the zero Copy, which needs no record.
func (c Copy) Encode() []byte {
	var flags byte
	if c.Value != nil {
		flags |= copyHasValue
	}
	if c.InDoubt {
		flags |= copyInDoubt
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

	c.InDoubt = b[0]&copyInDoubt != 0
	if b[0]&copyHasValue != 0 {
		c.Value = b[1:]
	}

	return c
}

// marksOfCopy says on which lists a stored copy is: see Lister. blocks.Held takes the copy out of its record.
func marksOfCopy(record []byte) []commit.Mark {
	if saved, _ := blocks.Held(record); DecodeCopy(saved).InDoubt {
		return []commit.Mark{{List: AllCopies}, {List: CopiesInDoubt}}
	}
	return []commit.Mark{{List: AllCopies}}
}

// EachCopy calls each with the keys of the grains in a list of a field's copies. A ledger that fails does not hide the others.
func (s *Leaders) EachCopy(ctx context.Context, kind string, field uint32, list string, each func(key string)) (failures error) {
	for ledger := range 1 + s.Ledgers.Layout.Count {
		q := commit.ListQuery{Kind: kind, State: commit.CopyOf(field), Lists: []string{list}, Size: 1024}
		for more := true; more && ctx.Err() == nil; {
			asking, cancel := context.WithTimeout(ctx, copiesTime)
			page, err := s.listAt(asking, ledger, q)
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

// copiesTime bounds the wait for one page.
const copiesTime = 5 * time.Second
