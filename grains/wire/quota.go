package wire

import (
	"fmt"
	"time"
)

// OverQuota is the error of a request that did not run, because its principal has used up a quota at the silo. It is an
// ErrOverloaded.
type OverQuota struct {
	// Quota names a field of silo.Quota, such as "Calls".
	Quota string
	// Wait is how long to wait before the next attempt.
	Wait time.Duration
}

func (e *OverQuota) Error() string {
	return fmt.Sprintf("the principal has used up its quota (%s). Try again in %v: %v", e.Quota, e.Wait, ErrNotExecuted)
}

// Unwrap returns ErrOverloaded.
func (e *OverQuota) Unwrap() error { return ErrOverloaded }

// DecodeOverQuota decodes a field that has the encoding of [OverQuota.Append].
func DecodeOverQuota(f Field) (*OverQuota, error) { return DecodeMessage(f, decodeOverQuota) }
