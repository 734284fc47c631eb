package link

import (
	"errors"
	"fmt"

	"github.com/martinelli-go/martinelli/actor"
)

// ServiceDeadLetters answers an administrator's DeadLetterRequest with a DeadLetterReply, both as JSON.
const ServiceDeadLetters = actor.OnBulk | 53

// ErrNoDeadLetter means that no dead letter has the given ID.
var ErrNoDeadLetter = errors.New("no such dead letter")

// DeadLetterRequest has one of its fields set. Query is cluster.DeadLetterQuery.
type DeadLetterRequest[Query any] struct {
	List  *Query   `json:"list,omitempty"`
	Retry []string `json:"retry,omitempty"`
	Drop  []string `json:"drop,omitempty"`
}

// DeadLetterReply answers a DeadLetterRequest. Page is cluster.DeadLetterPage.
type DeadLetterReply[Page any] struct {
	Status  AdminStatus `json:"status"`
	Detail  string      `json:"detail,omitempty"`
	Page    Page        `json:"page"`
	Missing []string    `json:"missing,omitempty"` // the IDs that no dead letter has
}

// NoDeadLetters returns the error for IDs that no dead letter has, and nil if there are none.
func NoDeadLetters(ids []string) error {
	if len(ids) == 0 {
		return nil
	}
	return fmt.Errorf("%.64q: %w: it was dropped, a retry has succeeded, or this is not its whole ID", ids, ErrNoDeadLetter)
}
